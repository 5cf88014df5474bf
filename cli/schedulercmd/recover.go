package schedulercmd

import (
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

const (
	// silentFor is the time without a message from the schedulers after which they count as lost. It is longer
	// than the interval of heartbeats.
	silentFor = 20 * time.Second
	// longestRecord limits a record, in bytes; it is enough for thousands of stores.
	longestRecord = 16 << 20
	askStoreBy    = 5 * time.Second
)

func recoverCommand() *cobra.Command {
	var opts options
	var from []string
	var lost []uint
	cmd := &cobra.Command{
		Use:   "recover --from STORE [--from STORE...]",
		Short: "Begin a new scheduler group for a cluster whose schedulers have lost all their data",
		Long: `Begin a new scheduler group for a cluster whose schedulers have lost all their data. The stores keep theirs.

The new scheduler takes the cluster's id, its stores, and the bounds of ids and timestamps from the stores, and goes on above them. Then it
serves like any other: start it without "recover" the next time, and let others --join it. It needs an empty data directory, and the
address of a lost scheduler, which the stores still know. Settings and placement rules are those of a new cluster, and barriers of garbage
collection are gone: set them again.

--from is the status address of a store that runs, or the file CLUSTER from the data directory of one that does not. One store is enough
if the others run: they are asked too. It is refused while any of them still hears from a scheduler, or cannot be asked: name its file or
its present address, or, if it never comes back, its id among --lost-stores.`,
		Example: `  shoal scheduler recover --from 10.0.0.4:20180 --from 10.0.0.5:20180 --name s1 --data-dir data/s1 --client-urls http://10.0.0.1:2379
  shoal scheduler recover --from copied/CLUSTER --lost-stores 2,3 --config scheduler.toml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := opts.load(cmd.Flags())
			if err != nil {
				return err
			}
			if opts.records, err = readRecords(cmd.Context(), cfg, from, lost); err != nil {
				return err
			}
			return opts.serve(cmd, cfg)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&from, "from", nil,
		"status `address` of a store, or its file CLUSTER; may be given several times")
	flags.UintSliceVar(&lost, "lost-stores", nil, "`ids` of the stores that cannot be asked and never come back")
	opts.configuration(flags)
	_ = cmd.MarkFlagRequired("from") // the flag exists
	return cmd
}

// readRecords reads the named records, and those of all other stores that they name. It returns an error
// while a store still receives answers from its schedulers, because two groups would allocate the same ids
// and timestamps. A store that cannot be asked may still receive them, unless it is one of the lost stores.
func readRecords(ctx context.Context, cfg *Config, from []string, lost []uint) ([]registration.Record, error) {
	security, err := rpc.NewSecurity(cfg.Server().Security, zap.NewNop())
	if err != nil {
		return nil, err
	}
	f := findings{records: make(map[uint64]registration.Record), stores: make(map[uint64]*metapb.Store)}
	for _, source := range from {
		var now time.Time
		text, err := files.ReadText(source)
		if stderrors.Is(err, os.ErrNotExist) {
			text, now, err = askForRecord(ctx, security, source)
		}
		if err != nil {
			return nil, errors.Annotatef(err, "--from %s: neither a file of a store nor the status address of one that runs",
				source)
		}
		if err := f.take(text, now); err != nil {
			return nil, errors.Annotatef(err, "--from %s", source)
		}
	}
	asked := make(map[uint64]error)
	for len(asked) < len(f.stores) { // a record may name stores that those before it did not
		for _, id := range slices.Sorted(maps.Keys(f.stores)) {
			if _, done := asked[id]; done {
				continue
			}
			text, now, err := askForRecord(ctx, security, f.stores[id].StatusAddress)
			if err == nil {
				if err := f.take(text, now); err != nil {
					return nil, err
				}
			}
			asked[id] = err
		}
	}
	return slices.Collect(maps.Values(f.records)), f.checkAll(asked, lost) // order-free: sorted by what they know
}

// findings are the records that were read, and the stores that they name.
type findings struct {
	records map[uint64]registration.Record
	stores  map[uint64]*metapb.Store
	// present is the current time of the lost schedulers' clock, as running stores have reported it.
	present time.Time
}

// take adds a record. now is the time by the clock of the store, which also wrote the time in the record:
// this machine's may differ. It is zero for a file, because its store does not run.
func (f *findings) take(text []byte, now time.Time) error {
	r, err := registration.ParseRecord(text)
	if err != nil {
		return err
	}
	if !now.IsZero() {
		silence := now.Sub(time.Unix(r.HeardAt, 0))
		if silence < silentFor {
			return errHeard(r.StoreID, silence)
		}
		if at := timestamp.Time(r.Heard.Timestamp).Add(silence); r.Heard.Timestamp > 0 && at.After(f.present) {
			f.present = at
		}
	}
	f.records[r.StoreID] = r
	for _, s := range r.Stores {
		if known := f.stores[s.Id]; known == nil || !givenUp(known) { // a store may know this later than another
			f.stores[s.Id] = s
		}
	}
	return nil
}

func errHeard(store uint64, silence time.Duration) error {
	return errors.Errorf("store %d heard from its schedulers %v ago: stop those that run; if none does, try again "+
		"when %v have passed", store, silence.Round(time.Second), silentFor)
}

// givenUp reports whether the schedulers had recorded that the store will not return.
func givenUp(s *metapb.Store) bool {
	return s.PhysicallyDestroyed || s.State == metapb.StoreState_Tombstone
}

// checkAll returns an error that names the stores without a record, except those that are lost or given up.
func (f *findings) checkAll(asked map[uint64]error, lost []uint) error {
	var missing []string
	for _, id := range slices.Sorted(maps.Keys(f.stores)) {
		s := f.stores[id]
		r, known := f.records[id]
		silence := f.present.Sub(timestamp.Time(r.Heard.Timestamp))
		if known && asked[id] != nil && r.Heard.Timestamp > 0 && !f.present.IsZero() && silence < silentFor {
			return errHeard(id, silence) // its file is there, but it runs where it cannot be asked
		}
		if known || givenUp(s) || slices.Contains(lost, uint(id)) {
			continue
		}
		why := "another store answers there"
		if err := asked[id]; err != nil {
			why = err.Error()
		}
		missing = append(missing, fmt.Sprintf("store %d at %s (%s)", id, s.StatusAddress, why))
	}
	if len(missing) == 0 {
		return nil
	}
	return errors.Errorf("not all stores can be asked whether they hear from a scheduler, and two groups would give out the same "+
		"timestamps: %s. Start them, or name their present addresses or their files CLUSTER with --from. If they never come back, "+
		"name their ids with --lost-stores", strings.Join(missing, ", "))
}

// askForRecord returns a store's record, and the time by the store's clock.
func askForRecord(ctx context.Context, security rpc.Security, address string) (text []byte, now time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, askStoreBy)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, security.URL(address)+registration.RecordPath, nil)
	if err != nil {
		return nil, now, errors.WithStack(err)
	}
	res, err := security.HTTPClient().Do(req)
	if err != nil {
		return nil, now, errors.WithStack(err)
	}
	defer func() { _ = res.Body.Close() }() // all that is needed was read
	if res.StatusCode != http.StatusOK {
		return nil, now, errors.Errorf("%s answers %s", address, res.Status)
	}
	if now, err = http.ParseTime(res.Header.Get("Date")); err != nil {
		return nil, now, errors.Annotatef(err, "%s answers without the time", address)
	}
	text, err = io.ReadAll(io.LimitReader(res.Body, longestRecord))
	return text, now, errors.WithStack(err)
}
