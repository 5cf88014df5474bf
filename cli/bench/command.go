package bench

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/client/pdapi"
)

// Command returns `shoal bench`.
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure a cluster",
		Long: `Measure a running cluster through the public client library, or compare Shoal with other stores on this machine.

While a run goes on, standard error shows its operations per second, latencies and errors each second; the result
goes to standard output. It ends with the command that does the same run again.`,
	}
	cmd.AddCommand(rawCommand(), txnCommand(), ycsbCommand(), compareCommand(), limitsCommand(), etcdCommand())
	return cmd
}

// loops explains --rate in the help of every kind of run.
const loops = `

Without --rate a client begins an operation when the one before has ended: that shows how much the cluster can do. With --rate
operations are due at fixed times whether or not the cluster keeps up, and latencies are counted from then on: that shows what
users would wait. At most --clients operations are under way; when all wait, those that become due wait too (the backlog), and
the result has the number of those that were never sent. Give enough clients for rate × latency.

The keys stay in the cluster; "shoal ctl kv del --prefix" with the --prefix of the run removes them.`

func rawCommand() *cobra.Command {
	var o Raw
	cmd := &cobra.Command{
		Use:   "raw",
		Short: "Measure raw puts and gets",
		Long: `Measure raw puts and gets of keys that are all equally likely.

With --check each key belongs to one client, which compares whatever it reads with what it has written; at the end every key is read
back, and the exit code is 1 if an acknowledged write is missing. A write whose outcome is unknown may have
happened or not.` + loops,
		Example: `  shoal bench raw --workload write --clients 64 --duration 10s
  shoal bench raw --workload read --rate 2000 --clients 256        # latencies at a fixed rate
  shoal bench raw --workload mixed --clients 64 --keys 10000 --check --duration 5m
  shoal bench raw --workload scan --loaded --clients 32            # beside another run with the same keys
  shoal bench raw --workload read --clients 256 -o json`,
		Args: cobra.NoArgs,
	}
	f := cmd.Flags()
	f.SortFlags = false
	out := outputFlags(f)
	commonFlags(f, &o.Options, "bench/")
	f.StringVar((*string)(&o.Workload), "workload", string(Mixed), "what clients `do`: write, read, mixed or scan (all keys, in pages of 1,000)")
	f.BoolVar(&o.Loaded, "loaded", false, "an earlier run has written the keys")
	f.IntVar(&o.ValueSize, "value-size", 128, "`bytes` of a value")
	f.IntVar(&o.Keys, "keys", 100_000, "`number` of keys, chosen at random")
	f.BoolVar(&o.Check, "check", false, "verify that no acknowledged write is lost")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return out.run(cmd, args, &o.Options, func(ctx context.Context) (*Result, error) { return RunRaw(ctx, o) })
	}
	return cmd
}

func txnCommand() *cobra.Command {
	var o Txn
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "Measure transactions",
		Long: `Measure transactions of one kind, on keys that are all equally likely:

  read     gets a key
  insert   adds a new key
  rmw      reads a key, and writes it with one more in it
  bank     moves money between two accounts
  absent   gets a key that the load has written and then deleted
  scan     reads --rows keys in their order
  reverse  reads --rows keys backward
  list     is scan without a transaction, with DB.Scan; needs --client shoal
  queue    scans the first --rows keys of the client's queue, deletes one, and appends one
  add      adds one to a key without reading it; needs --client shoal
  mixed    gets a key or overwrites it, with equal probability; needs --client shoal

The transactions are those of TiKV's client-go, or with --client shoal the serializable ones of package shoal.

Absent, scan, reverse and queue show what old data costs. Run one of them, then "shoal ctl gc run --keep 1s", and then the same with --loaded.

A transaction that another one has aborted begins again, as a program would. Its latency covers all tries, and the aborts are
counted by reason. A commit whose outcome is unknown is the error "undetermined".

With --check one more client reads one snapshot after another and adds up what all keys hold. The bank's total never changes; each
transaction of rmw, insert and add raises it by one. The exit code is 1 if a total is wrong.

Transactions need a cluster without raw keys.` + loops,
		Example: `  shoal bench txn                                            # money moves between 10,000 accounts
  shoal bench txn --client shoal
  shoal bench txn --client shoal --workload add --keys 1     # a counter
  shoal bench txn --workload bank --keys 64 --clients 16 --check --duration 5m
  shoal bench txn --workload rmw --keys 10 --pessimistic     # waiting instead of conflicts
  shoal bench txn --workload rmw --keys 10 --pessimistic --fair --one-pc
  shoal bench txn --workload insert --async-commit --one-pc
  shoal bench txn --workload reverse --rows 100 --overwrites 5
  shoal bench txn --workload read --clients 256 -o json`,
		Args: cobra.NoArgs,
	}
	f := cmd.Flags()
	f.SortFlags = false
	out := outputFlags(f)
	commonFlags(f, &o.Options, "bench/")
	f.StringVar(&o.Client, "client", ClientGo, "the `library` that runs the transactions: client-go or shoal")
	f.StringVar((*string)(&o.Workload), "workload", string(Bank), "what transactions `do`: "+txnWorkloads)
	f.IntVar(&o.Rows, "rows", 10, "`number` of keys that a scan reads")
	f.IntVar(&o.Overwrites, "overwrites", 0, "how `often` the load writes each key again, which leaves old versions")
	f.IntVar(&o.ValueSize, "value-size", 128, "`bytes` of a value")
	f.IntVar(&o.Keys, "keys", 10_000, "`number` of keys, chosen at random; insert makes new ones")
	f.BoolVar(&o.Loaded, "loaded", false, "an earlier run has written the keys")
	modeFlags(f, &o.TxnMode)
	f.BoolVar(&o.Check, "check", false, "verify the total of all keys in one snapshot after another")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return out.run(cmd, args, &o.Options, func(ctx context.Context) (*Result, error) { return RunTxn(ctx, o) })
	}
	return cmd
}

func modeFlags(f *pflag.FlagSet, m *TxnMode) {
	f.BoolVar(&m.Pessimistic, "pessimistic", false, "lock keys before reading them, and wait for other transactions")
	f.BoolVar(&m.Fair, "fair", false, "with --pessimistic: fair locking, in which the oldest waiter gets a lock")
	f.BoolVar(&m.AsyncCommit, "async-commit", false, "answer as soon as all keys are prewritten")
	f.BoolVar(&m.OnePC, "one-pc", false, "commit in one phase where all keys are in one region")
}

func ycsbCommand() *cobra.Command {
	var o YCSB
	var phase string
	cmd := &cobra.Command{
		Use:   "ycsb a|b|c|d|e|f",
		Short: "Measure one of YCSB's core workloads",
		Long: `Measure one of the core workloads of the Yahoo! Cloud Serving Benchmark, after loading its records:

  a  half reads, half updates                          few records are popular (zipfian)
  b  95 % reads, 5 % updates                           the same
  c  reads                                             the same
  d  95 % reads, 5 % inserts                           the newest records are popular (latest)
  e  95 % scans of 1 to --max-scan records, 5 % inserts  zipfian starts, uniform lengths
  f  half reads, half read-modify-writes               zipfian

A record is one key and one value of --field-count × --field-size bytes, which an update writes as a whole. Keys are hashes, so that
popular records lie anywhere. A read whose record is missing, or is another one, is an error.` + loops,
		Example: `  shoal bench ycsb a
  shoal bench ycsb b --records 1000000 --clients 128 --duration 1m
  shoal bench ycsb c --phase run --rate 5000 --clients 256   # of records that are loaded already
  shoal bench ycsb e --field-count 1 --field-size 100 --max-scan 50 -o json`,
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"a", "b", "c", "d", "e", "f"},
	}
	f := cmd.Flags()
	f.SortFlags = false
	out := outputFlags(f)
	commonFlags(f, &o.Options, "ycsb/")
	f.IntVar(&o.Records, "records", 100_000, "`number` of records that are loaded")
	f.IntVar(&o.FieldCount, "field-count", 10, "`number` of fields of a record")
	f.IntVar(&o.FieldSize, "field-size", 100, "`bytes` of a field")
	f.IntVar(&o.MaxScan, "max-scan", 100, "greatest `number` of records of a scan")
	f.StringVar(&phase, "phase", "all", "what to `do`: load, run, or all, which is both")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.Workload = args[0]
		if o.Load, o.Run = phase != "run", phase != "load"; phase != "all" && phase != "load" && phase != "run" {
			return errors.Errorf("--phase is %q; it must be load, run or all", phase)
		}
		return out.run(cmd, args, &o.Options, func(ctx context.Context) (*Result, error) { return RunYCSB(ctx, o) })
	}
	return cmd
}

func commonFlags(f *pflag.FlagSet, o *Options, prefix string) {
	pd := os.Getenv("SHOAL_PD")
	if pd == "" {
		pd = "127.0.0.1:2379"
	}
	f.StringVar(&o.PD, "pd", pd, "`host:port` of the scheduler; several separated by commas; also by SHOAL_PD")
	o.Security = pdapi.SecurityFromEnvironment()
	pdapi.AddSecurityFlags(f, &o.Security)
	f.StringVar(&o.Keyspace, "keyspace", "", "the `keyspace` of the keys, in a cluster with keyspaces")
	f.IntVar(&o.Clients, "clients", 64, "`number` of concurrent clients")
	f.Float64Var(&o.Rate, "rate", 0, "`operations` that are due in a second; 0 for as many as the clients get done")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "how long to measure")
	f.DurationVar(&o.Warmup, "warmup", 2*time.Second, "how long to run before")
	f.Uint64Var(&o.Seed, "seed", 1, "`number` that decides what the operations are")
	f.StringVar(&o.Prefix, "prefix", prefix, "beginning of all `keys`")
	f.BoolVarP(&o.Verbose, "verbose", "v", false, "show what the client library logs")
}

// output configures how a run is shown.
type output struct {
	format string
	quiet  bool
}

// outputFlags adds the flags of output. The command line that repeats the run does not contain them.
func outputFlags(f *pflag.FlagSet) *output {
	out := &output{}
	f.StringVarP(&out.format, "output", "o", "text", "`format` of the result: text or json")
	f.BoolVarP(&out.quiet, "quiet", "q", false, "nothing while the run goes on")
	return out
}

// progress returns nil with --quiet.
func (out *output) progress(cmd *cobra.Command) io.Writer {
	if out.quiet {
		return nil
	}
	return cmd.ErrOrStderr()
}

// shown is the result of a run.
type shown interface {
	// setCommand records the command line that repeats the run.
	setCommand(line string)
	print(w io.Writer) error
}

// show calls run, whose context ends at a signal, and prints the result.
func show[R shown](out *output, cmd *cobra.Command, args []string, run func(context.Context) (R, error)) (r R,
	err error,
) {
	if out.format != "text" && out.format != "json" {
		return r, errors.Errorf("--output is %q; it must be text or json", out.format)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if r, err = run(ctx); err != nil {
		return r, err
	}
	r.setCommand(again(cmd, args))
	if out.format == "json" {
		enc := json.NewEncoder(cmd.OutOrStdout())
		enc.SetIndent("", "  ")
		return r, enc.Encode(r)
	}
	return r, r.print(cmd.OutOrStdout())
}

func (out *output) run(cmd *cobra.Command, args []string, o *Options,
	run func(context.Context) (*Result, error),
) error {
	o.Progress = out.progress(cmd)
	r, err := show(out, cmd, args, func(ctx context.Context) (*Result, error) { return runOrAbandon(ctx, run) })
	if err != nil {
		return err
	}
	return r.Check.Err()
}

// again returns the command line of a run with every value spelled out, so that it means the same under
// different defaults.
func again(cmd *cobra.Command, args []string) string {
	words := append(strings.Fields(cmd.CommandPath()), args...)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch f.Name {
		case "output", "quiet", "verbose", "help":
			return
		}
		switch value := f.Value.String(); {
		case value == "" && f.DefValue == "":
		case f.Value.Type() == "bool":
			if value == "true" {
				words = append(words, "--"+f.Name)
			}
		default:
			words = append(words, "--"+f.Name, quote(value))
		}
	})
	return strings.Join(words, " ")
}

// quote quotes a value for a shell.
func quote(s string) string {
	plain := strings.IndexFunc(s, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("-_./,:=+@%", r)
	}) < 0
	if plain && s != "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
