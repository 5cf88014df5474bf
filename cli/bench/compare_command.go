package bench

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

func compareCommand() *cobra.Command {
	var o Compare
	var peers, clients string
	cmd := &cobra.Command{
		Use:   "compare",
		Short: "Compare Shoal with etcd on this machine",
		Long: `Compare Shoal with etcd under the same load, each in a fresh cluster with three replicas on this machine. It needs no running
cluster and no other program.

The stores take turns. In a turn each gets a cluster, all keys are written once, and then the operations of the workload alternate
for some rounds:

  raw        puts, then linearizable gets of single keys
  txn        transactions that write two keys, then linearizable gets
  old        transactions that get deleted keys, then scans of ten keys with three versions
  ycsb       YCSB's workloads A, B, C and E, on raw keys
  bank, rmw  the workloads of "shoal bench txn", with its flags; only for Shoal and its --baseline

Both stores sync their logs before they acknowledge a write. Shoal's processes are three stores and a scheduler with the default
configuration; etcd's are three members with etcd's defaults, and clients are connected to their leader. The result has medians
and extremes of all rounds, the CPU time and memory of the servers, and what an empty gRPC call costs here. Compare on a quiet
machine: clients and servers share it. With the default flags it takes ten minutes.

The store "shoal" is used through TiKV's client-go, and "own" is the same store through package shoal, which has no flags.
The store "encrypted" is Shoal with encryption at rest. Another store with etcd's API takes part as NAME=COMMAND. The command
starts one member, and gets etcd's flags for names, directories, URLs and limits.

Ctrl-C ends the run early and prints the result so far. Processes and data of the clusters are removed in any case.`,
		Example: `  shoal bench compare
  shoal bench compare --clients 256 --turns 1 --rounds 10 --duration 5s     # does one of them become slower?
  shoal bench compare --workload txn --clients 64 --peers own,shoal,etcd
  shoal bench compare --peers shoal,etcd,mine="./mine --fast" -o json
  shoal bench compare --peers shoal --baseline ./another-build-of-shoal
  shoal bench compare --workload rmw --keys 10 --pessimistic --clients 64 --baseline ./another-build-of-shoal`,
		Args: cobra.NoArgs,
	}
	f := cmd.Flags()
	f.SortFlags = false
	out := outputFlags(f)
	f.StringVar((*string)(&o.Workload), "workload", string(RawKeys), "what clients `do`: raw, txn, old, ycsb, bank or rmw")
	modeFlags(f, &o.TxnMode)
	f.StringVar(&peers, "peers", "shoal,etcd",
		"`stores` to compare: shoal, own, encrypted, etcd or NAME=COMMAND, separated by commas")
	f.StringVar(&clients, "clients", "1,16,64,256", "`numbers` of concurrent clients")
	f.IntVar(&o.Turns, "turns", 3, "`number` of fresh clusters for each store and number of clients")
	f.IntVar(&o.Rounds, "rounds", 3, "how `often` the operations alternate in a turn")
	f.DurationVar(&o.Duration, "duration", 3*time.Second, "how long to measure an operation in a round")
	f.DurationVar(&o.Warmup, "warmup", 500*time.Millisecond, "how long to run it before")
	f.IntVar(&o.ValueSize, "value-size", 128, "`bytes` of a value")
	f.IntVar(&o.Keys, "keys", 100_000, "`number` of keys, chosen at random")
	f.IntVar(&o.Regions, "regions", 1, "`number` of regions that hold the keys in Shoal at first")
	f.Uint64Var(&o.Seed, "seed", 1, "`number` that decides which keys")
	f.StringVar(&o.Dir, "dir", "", "`directory` on the disk to use (default: the system's temporary one)")
	f.StringVar(&o.StoreConfig, "kv.config", "", "configuration `file` of Shoal's stores")
	f.StringVar(&o.Baseline, "baseline", "", "`file` of another build of shoal that takes part, too")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if o.Clients, err = numbers("clients", clients); err != nil {
			return err
		}
		if o.countsAmounts() && !f.Changed("peers") {
			peers = peerShoal
		}
		o.Peers, o.Progress = strings.Split(peers, ","), out.progress(cmd)
		_, err = show(out, cmd, args, func(ctx context.Context) (*Comparison, error) { return RunCompare(ctx, o) })
		return err
	}
	return cmd
}

func limitsCommand() *cobra.Command {
	var o Limits
	var files, clients string
	cmd := &cobra.Command{
		Use:   "limits",
		Short: "Measure what this machine can do without any store",
		Long: `Measure how often this machine's disk can sync, and how many messages pass between a client and a server that does nothing.
No store on this machine can do more, except by doing several operations with one sync or message, as Shoal does under load.`,
		Example: `  shoal bench limits
  shoal bench limits --dir /var/lib/shoal --files 1,3,8 --duration 5s
  shoal bench limits -o json`,
		Args: cobra.NoArgs,
	}
	f := cmd.Flags()
	f.SortFlags = false
	out := outputFlags(f)
	f.StringVar(&files, "files", "1,3,8", "`numbers` of files that are synced at the same time")
	f.StringVar(&clients, "clients", "1,16,64,256", "`numbers` of concurrent callers or streams")
	f.DurationVar(&o.Duration, "duration", time.Second, "how long each measurement takes")
	f.IntVar(&o.ValueSize, "value-size", 128, "`bytes` of an answer")
	f.StringVar(&o.Dir, "dir", "", "`directory` on the disk to measure (default: the system's temporary one)")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if o.Files, err = numbers("files", files); err != nil {
			return err
		}
		if o.Clients, err = numbers("clients", clients); err != nil {
			return err
		}
		o.Progress = out.progress(cmd)
		_, err = show(out, cmd, args, func(ctx context.Context) (*MachineLimits, error) { return RunLimits(ctx, o) })
		return err
	}
	return cmd
}
