package ctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// storeCommand shows and changes stores; store_change.go has the changes.
func storeCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store [STORE]",
		Short: "Show the stores, drain them, and set their labels",
		Long: `Show the stores, or one of them, and change what the scheduler does with them.

A store is Up, Disconnected (silent for 20 s), Down (silent for max-store-down-time: its replicas are
replaced on other stores), Offline (being drained, after "delete") or a Tombstone (drained: its process can be stopped).

Where a command takes a STORE, its id and its address name it.`,
		Example: `  shoal ctl store
  shoal ctl store 1
  shoal ctl store drain 1
  shoal ctl store config set log.level debug
  shoal ctl store delete 4
  shoal ctl store label 1 zone=z1 host=h1`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return opts.listStores(cmd, false)
			}
			return opts.showStore(cmd, args)
		},
	}
	cmd.AddCommand(
		storeListCommand(opts), storeShowCommand(opts), storeDrainCommand(opts), storeResumeCommand(opts),
		storeConfigCommand(opts), storeDeleteCommand(opts), storeCancelCommand(opts), storeCanStopCommand(opts),
		storeForgetCommand(opts), storeCompactCommand(opts), storeEncryptionCommand(opts),
		storeLabelCommand(opts), storeWeightCommand(opts), storeLimitCommand(opts),
	)
	return cmd
}

func storeListCommand(opts *options) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "Show the stores",
		Example: `  shoal ctl store list
  shoal ctl store list --all -o json`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error { return opts.listStores(cmd, all) },
	}
	cmd.Flags().BoolVar(&all, "all", false, "show those that were removed, too")
	return cmd
}

func storeShowCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:     "show STORE",
		Short:   "Show all that is known of one store",
		Example: `  shoal ctl store show 1`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: opts.showStore,
	}
}

func (o *options) listStores(cmd *cobra.Command, all bool) error {
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		list := pd.Stores
		if all {
			list = pd.AllStores
		}
		stores, err := list(ctx)
		if err != nil {
			return err
		}
		if err := o.headline(ctx, cmd.OutOrStdout(), pd); err != nil {
			return err
		}
		return o.print(cmd.OutOrStdout(), shown[[]shownStore](stores),
			func(t table.Writer) { storeRows(t, stores, pd.Now()) })
	})
}

// storeRows fills the table of stores. If all stores have the same release, the caption names it, because the
// table has no room for another column.
func storeRows(t table.Writer, stores []api.Store, now time.Time) {
	head(t, "id>", "state", "address", "leaders>", "regions>", "size>", "free", "labels")
	mixed := slices.ContainsFunc(stores, func(s api.Store) bool { return s.Store.Release != stores[0].Store.Release })
	if !mixed && len(stores) > 0 && stores[0].Store.Release != "" {
		t.SetCaption("release %s", stores[0].Store.Release)
	}
	for _, s := range stores {
		address := s.Store.Address
		if mixed {
			address += "\nrelease " + cmp.Or(s.Store.Release, "unknown")
		}
		state := s.Store.StateName
		if state == api.Up {
			state += " " + uptimeOf(s)
		} else if state != api.Tombstone {
			state += "\nheard " + ago(s.Status.LastHeartbeat, now)
		}
		if s.Status.IsStuck {
			state += "\n(stuck)"
		}
		if s.Status.Drained {
			state += "\n(drained)"
		}
		if s.Status.Granted {
			state += "\n(leads all it can)"
		}
		t.AppendRow(table.Row{
			s.Store.Id, state, address, s.Status.LeaderCount, s.Status.RegionCount, mebibytes(s.Status.RegionSize),
			freeOf(s), strings.Join(labelsOf(s), "\n"),
		})
	}
}

func labelsOf(s api.Store) []string {
	var labels []string
	for _, l := range s.Store.Labels {
		labels = append(labels, l.Key+"="+l.Value)
	}
	return labels
}

func uptimeOf(s api.Store) string {
	d, err := time.ParseDuration(s.Status.Uptime)
	if err != nil {
		return s.Status.Uptime
	}
	return brief(d)
}

func freeOf(s api.Store) string {
	if s.Status.LastHeartbeat == "" || s.Store.StateName == api.Tombstone {
		return "" // the store does not report it
	}
	available, unit, _ := strings.Cut(sizeOf(s.Status.Available), " ")
	capacity := sizeOf(s.Status.Capacity)
	if !strings.HasSuffix(capacity, " "+unit) {
		available += " " + unit
	}
	free := available + " of " + capacity
	if size, err := units.RAMInBytes(s.Status.Available); err == nil && size == 0 {
		free += "\n(full: refuses writes)"
	}
	return free
}

func (o *options) showStore(cmd *cobra.Command, args []string) error {
	return o.askStore(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
		s, err := pd.Store(ctx, id)
		if err != nil {
			return unknown(err, "store", id)
		}
		if o.output == asJSON {
			return o.print(cmd.OutOrStdout(), shown[shownStore](s), nil)
		}
		limits, err := pd.StoreLimits(ctx)
		if err != nil {
			return err
		}
		return o.print(cmd.OutOrStdout(), nil, func(t table.Writer) { storeFacts(t, s, limits[id], pd.Now()) })
	})
}

func storeFacts(t table.Writer, s api.Store, limit api.StoreLimit, now time.Time) {
	slow := ""
	if s.Status.SlowScore > 1 {
		slow = fmt.Sprintf("%d (1 is well, 100 very slow)", s.Status.SlowScore)
	}
	state := s.Store.StateName
	if s.Status.IsStuck {
		state += ", stuck: it answers no request"
	}
	if s.Status.Drained {
		state += fmt.Sprintf(", drained: it leads nothing until `shoal ctl store resume %d`", s.Store.Id)
	}
	if s.Status.Granted {
		state += ", leads all regions that it can until `shoal ctl balancer remove grant-leader`"
	}
	facts(t,
		"id", s.Store.Id,
		"state", state,
		"address", s.Store.Address,
		"status page", s.Store.StatusAddress,
		"release", s.Store.Release,
		"protocol", "of TiKV "+s.Store.Version,
		"labels", strings.Join(labelsOf(s), "\n"),
		"leaders", fmt.Sprintf("%d (%s)", s.Status.LeaderCount, mebibytes(s.Status.LeaderSize)),
		"regions", fmt.Sprintf("%d (%s)", s.Status.RegionCount, mebibytes(s.Status.RegionSize)),
		"weight", fmt.Sprintf("leaders %g, data %g", s.Status.LeaderWeight, s.Status.RegionWeight),
		"limit", limitWords(limit),
		"used", sizeOf(s.Status.UsedSize),
		"free", freeOf(s),
		"slow score", slow,
		"uptime", uptimeOf(s),
		"last heartbeat", ago(s.Status.LastHeartbeat, now),
	)
}

func limitWords(limit api.StoreLimit) string {
	if limit == (api.StoreLimit{}) { // a removed store has no limit
		return ""
	}
	return fmt.Sprintf("%g peers a minute may come, %g may go", limit.AddPeer, limit.RemovePeer)
}

// changeStore sends a change of one store to the scheduler, and reports success.
func (o *options) changeStore(cmd *cobra.Command, args []string, change func(ctx context.Context, pd *pdapi.Client,
	id uint64) (said, ours string, err error),
) error {
	return o.askStore(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
		said, ours, err := change(ctx, pd, id)
		if err != nil {
			return unknown(err, "store", id)
		}
		return o.say(cmd, said, "%s", ours)
	})
}

// pairs parses words such as zone=z1.
func pairs(words []string) (map[string]string, error) {
	all := make(map[string]string)
	for _, word := range words {
		key, value, found := strings.Cut(word, "=")
		if !found || key == "" {
			return nil, errors.Errorf("%q is not a label; it must be KEY=VALUE, such as zone=z1 (KEY= removes one)", word)
		}
		if _, twice := all[key]; twice {
			return nil, errors.Errorf("the label %s is given twice", key)
		}
		all[key] = value
	}
	return all, nil
}
