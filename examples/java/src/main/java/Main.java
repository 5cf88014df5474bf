import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.raw.RawKVClient;
import org.tikv.shade.com.google.protobuf.ByteString;

/** Writes and reads raw keys. docs/use/clients.md lists the faults of this client. */
public final class Main {
  private Main() {}

  /** Runs with {@code mvn -q compile exec:exec}. */
  public static void main(String[] args) throws Exception {
    String schedulers = System.getenv().getOrDefault("SHOAL_PD", "127.0.0.1:2379");
    TiConfiguration conf = TiConfiguration.createRawDefault(schedulers);
    conf.setTimeout(2000); // A busy disk exceeds the default of 200 ms.
    try (TiSession session = TiSession.create(conf);
        RawKVClient client = session.createRawClient()) {
      ByteString key = ByteString.copyFromUtf8("greeting/java");
      client.put(key, ByteString.copyFromUtf8("hello"));
      System.out.println(client.get(key).map(ByteString::toStringUtf8).orElse("not found"));
    }
  }
}
