import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.tikv.common.BytePairWrapper;
import org.tikv.common.ByteWrapper;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.exception.KeyException;
import org.tikv.common.util.BackOffer;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.common.util.Pair;
import org.tikv.kvproto.Kvrpcpb.KvPair;
import org.tikv.raw.RawKVClient;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.KVClient;
import org.tikv.txn.TwoPhaseCommitter;

/** Performs the commands of driver_test.go with the client for Java. */
public final class Driver {
  private static final int TIMEOUT_MS = 2000;
  private static final int BATCH_TIMEOUT_MS = 20000;
  private static final int LOCK_TTL_MS = 3000;

  private interface Client {
    /** Performs a command, and adds what it reads to rows. */
    void perform(String verb, List<ByteString> args, List<KvPair> rows) throws Exception;
  }

  private static KvPair row(ByteString key, ByteString value) {
    return KvPair.newBuilder().setKey(key).setValue(value).build();
  }

  private record Raw(RawKVClient client) implements Client {
    @Override
    public void perform(String verb, List<ByteString> args, List<KvPair> rows) {
      ByteString key = args.get(0);
      switch (verb) {
        case "get" -> client.get(key).ifPresent(value -> rows.add(row(key, value)));
        case "batch_get" -> rows.addAll(client.batchGet(args));
        case "scan" -> rows.addAll(client.scan(key, args.get(1)));
        case "put" -> client.put(key, args.get(1));
        case "batch_put" -> {
          Map<ByteString, ByteString> pairs = new HashMap<>();
          for (int i = 0; i < args.size(); i += 2) {
            pairs.put(args.get(i), args.get(i + 1));
          }
          client.batchPut(pairs);
        }
        case "delete" -> client.delete(key);
        case "batch_delete" -> client.batchDelete(args);
        case "delete_range" -> client.deleteRange(key, args.get(1));
        case "ingest" -> client.ingest(List.of(Pair.create(key, args.get(1))));
        default -> throw new AssertionError("unknown command " + verb);
      }
    }
  }

  /** The client has only the steps of a commit, so its user keeps the writes until then. */
  private static final class Transactions implements Client {
    private final TiSession session;
    private final KVClient reader;
    private final List<BytePairWrapper> writes = new ArrayList<>();
    private long start;

    Transactions(TiSession session) {
      this.session = session;
      this.reader = session.createKVClient();
    }

    @Override
    public void perform(String verb, List<ByteString> args, List<KvPair> rows) throws Exception {
      switch (verb) {
        case "batch_get" -> rows.addAll(reader.batchGet(backOff(), args, now()));
        case "scan" -> rows.addAll(reader.scan(args.get(0), args.get(1), now()));
        case "begin" -> start = now();
        case "get" -> rows.add(row(args.get(0), reader.get(args.get(0), start)));
        case "put" ->
            writes.add(new BytePairWrapper(args.get(0).toByteArray(), args.get(1).toByteArray()));
        case "commit" -> commit();
        case "rollback", "drop" -> writes.clear();
        default -> throw new AssertionError("unknown command " + verb);
      }
    }

    private void commit() throws Exception {
      byte[] primary = writes.get(0).getKey();
      List<BytePairWrapper> others = writes.subList(1, writes.size());
      try (TwoPhaseCommitter committer = new TwoPhaseCommitter(session, start, LOCK_TTL_MS)) {
        committer.prewritePrimaryKey(backOff(), primary, writes.get(0).getValue());
        committer.prewriteSecondaryKeys(primary, others.iterator(), TIMEOUT_MS);
        long end = now();
        committer.commitPrimaryKey(backOff(), primary, end);
        committer.commitSecondaryKeys(
            others.stream().map(row -> new ByteWrapper(row.getKey())).iterator(), end, TIMEOUT_MS);
      }
    }

    private long now() {
      return session.getTimestamp().getVersion();
    }

    private static BackOffer backOff() {
      return ConcreteBackOffer.newCustomBackOff(TIMEOUT_MS);
    }
  }

  private static Client connect(boolean raw, boolean keyspace) {
    String pd = System.getenv("SHOAL_PD");
    TiConfiguration conf =
        raw ? TiConfiguration.createRawDefault(pd) : TiConfiguration.createDefault(pd);
    // A busy machine exceeds the defaults: 200 ms for a request, and 2 s for a batch.
    conf.setTimeout(TIMEOUT_MS);
    conf.setRawKVBatchReadTimeoutInMS(BATCH_TIMEOUT_MS);
    conf.setRawKVBatchWriteTimeoutInMS(BATCH_TIMEOUT_MS);
    if (keyspace) {
      conf.setApiVersion(TiConfiguration.ApiVersion.V2);
    }
    if (System.getenv("SHOAL_CACERT") != null) {
      conf.setTlsEnable(true);
      conf.setTrustCertCollectionFile(System.getenv("SHOAL_CACERT"));
      conf.setKeyCertChainFile(System.getenv("SHOAL_CERT"));
      conf.setKeyFile(System.getenv("SHOAL_KEY"));
    }
    TiSession session = TiSession.create(conf);
    return raw ? new Raw(session.createRawClient()) : new Transactions(session);
  }

  private static String answer(Client client, String[] words) {
    List<ByteString> args = Arrays.stream(words).skip(1).map(ByteString::copyFromUtf8).toList();
    List<KvPair> rows = new ArrayList<>();
    try {
      client.perform(words[0], new ArrayList<>(args), rows); // The client sorts its argument.
    } catch (Exception e) {
      StringBuilder text = new StringBuilder("error");
      for (Throwable cause = e; cause != null; cause = cause.getCause()) {
        text.append(' ').append(cause);
        if (cause instanceof KeyException refusal) {
          text.append(' ').append(refusal.getKeyErr());
        }
      }
      return text.toString().replace('\n', ' ');
    }
    StringBuilder text = new StringBuilder("ok");
    for (KvPair row : rows) {
      text.append(' ').append(row.getKey().toStringUtf8());
      text.append(' ').append(row.getValue().toStringUtf8());
    }
    return text.toString();
  }

  /** Answers each line of the input. */
  public static void main(String[] args) {
    Client client = connect(args[0].equals("raw"), args.length > 1);
    new BufferedReader(new InputStreamReader(System.in))
        .lines()
        .forEach(line -> System.out.println(answer(client, line.split(" "))));
    System.exit(0);
  }
}
