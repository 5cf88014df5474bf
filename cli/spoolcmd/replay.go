package spoolcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/spool"
	"github.com/shoal-kv/shoal/spool/queue"
)

func replayCommand() *cobra.Command {
	var r remote
	var force bool
	cmd := &cobra.Command{
		Use:   "replay [FILE]",
		Short: "Write lost rows whose keys have not changed since",
		Long: `Write the rows of a file of losers, unless their keys have changed since the spool accepted them.

Without FILE, it is losers.ndjson in the spool's data directory. The spool must reach the cluster, and no kept row may
wait. The file stays as it is: move it away afterwards. The command may be repeated, because it skips the rows that it
has written.

If a row's key may have been deleted later, the command skips the row, and fails. That concerns rows from before a deletion
that gc has removed, a restored backup, or the keyspace's creation. --force writes them, which can bring deleted keys back.`,
		Example: `  shoal spool replay
  shoal spool replay losers-of-monday.ndjson`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := interruptible(cmd)
			defer stop()
			var s spool.Status
			if err := r.call(ctx, http.MethodGet, "/status", nil, &s); err != nil {
				return err
			}
			total, err := r.replay(ctx, cmp.Or(append(args, s.LosersFile)...), force)
			if err != nil {
				return err
			}
			if r.output == "json" {
				err = json.NewEncoder(cmd.OutOrStdout()).Encode(total)
			} else {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "wrote %s, and skipped %d whose keys have changed\n",
					countRows(total.Written), total.Newer)
			}
			if total.Refused > 0 {
				return errors.Errorf("the cluster refuses %s: %s", countRows(total.Refused), total.Refusal)
			}
			if total.Collected > 0 {
				return errors.Errorf("skipped %s, because their keys may have been deleted later: they are older "+
					"than a deletion that gc has removed, a restored backup, or the keyspace; --force writes them", countRows(total.Collected))
			}
			return err
		},
	}
	r.flags(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "also write the rows whose keys may have been deleted later")
	return cmd
}

// replay sends a file in batches, the last one first, so that the newest row of each key is written.
func (r *remote) replay(ctx context.Context, name string, force bool) (total spool.Replayed, err error) {
	if name == "" {
		return total, nil // the spool has no losers
	}
	f, err := os.Open(name)
	if err != nil {
		return total, err
	}
	defer func() { _ = f.Close() }() // only reads
	if info, err := f.Stat(); err == nil && !info.Mode().IsRegular() {
		return total, errors.Errorf("%s must be a regular file, because it is read twice", name)
	}
	bounds, err := batchBounds(f)
	if err != nil {
		return total, errors.Errorf("%s: %v; nothing was written", name, err)
	}
	for i := len(bounds) - 1; i > 0; i-- {
		var done spool.Replayed
		batch := io.NewSectionReader(f, bounds[i-1], bounds[i]-bounds[i-1])
		if err := r.call(ctx, http.MethodPost, fmt.Sprint("/replay?force=", force), batch, &done); err != nil {
			return total, errors.Errorf("%v\nwrote at least %s; the command may be repeated", err, countRows(total.Written))
		}
		total.Written, total.Newer = total.Written+done.Written, total.Newer+done.Newer
		total.Collected += done.Collected
		total.Refused, total.Refusal = total.Refused+done.Refused, cmp.Or(done.Refusal, total.Refusal)
	}
	return total, nil
}

// batchBounds checks all lines of a file, and returns the offsets at which its batches begin and end.
func batchBounds(file io.Reader) ([]int64, error) {
	bounds, rows := []int64{0}, 0
	check := func(line []byte) (spool.Loser, error) {
		if queue.IsSealedLoser(line) { // only the spool has the keys
			return spool.Loser{}, nil
		}
		return spool.ParseLoser(line)
	}
	err := eachLoser(file, check, func(_ spool.Loser, end int64) error {
		if rows == 0 {
			bounds = append(bounds, end)
		}
		last := len(bounds) - 1
		bounds[last] = end
		if rows++; rows == batchRows || end-bounds[last-1] >= batchBytes {
			rows = 0
		}
		return nil
	})
	return bounds, err
}
