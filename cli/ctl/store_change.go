package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func storeDeleteCommand(opts *options) *cobra.Command {
	var force, wait bool
	var store uint64
	cmd := &cobra.Command{
		Use:   "delete STORE",
		Short: "Drain a store: its regions move away, then it is a tombstone",
		Long: `Drain a store: its regions move away, and when it holds none it is a tombstone, whose process can be stopped.

Until then it serves, and "cancel-delete" takes it back.

With --force the store is given up, because its disk or machine is lost: it cannot come back, its address is
free, and its replicas are replaced. This needs a store that has none of them yet; if there is none, start one
with an empty data directory.`,
		Example: `  shoal ctl store delete 4
  shoal ctl store delete 10.0.0.4:20160 --wait
  shoal ctl store delete 4 --force`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := opts.storeToDelete(cmd, args[0], force)
			if err != nil {
				return err
			}
			err = opts.changeStore(cmd, []string{name}, func(ctx context.Context, pd *pdapi.Client, id uint64) (
				string, string, error,
			) {
				store = id
				said, err := pd.DeleteStore(ctx, id, force)
				state := "is being drained; " + opts.ctl("store cancel-delete "+args[0]) + " takes it back"
				if force {
					state = "is given up: it cannot come back, and its replicas are replaced on stores that have none of them"
				}
				ours := fmt.Sprintf("store %d %s; %s shows how far it is", id, state, opts.ctl("store"))
				if err == nil && !force && !wait {
					ours = strings.TrimSuffix(ours+"\n"+opts.commands(pd.WhyNotDrained(ctx, id)), "\n")
				}
				return said, ours, opts.whyNotDeleted(id, err)
			})
			if err != nil || !wait {
				return err
			}
			return opts.waitDrained(cmd, store)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "the store is destroyed and never comes back")
	cmd.Flags().BoolVar(&wait, "wait", false,
		"wait until the store is a tombstone, however long that takes, and show how far it is")
	return cmd
}

// storeToDelete replaces an address that a lost store and its successor share by the ID of the store that is
// meant, or fails if that is unclear. It returns every other name unchanged.
//
// The scheduler removes the lost store by itself, perhaps before the script that replaced the disk asks for
// that. So its tombstone counts too: otherwise the script would drain the healthy successor. Choosing the
// lost store is no better, because someone who means the successor would see a success, and switch the
// machine off.
func (o *options) storeToDelete(cmd *cobra.Command, name string, force bool) (string, error) {
	if !strings.Contains(name, ":") {
		return name, nil
	}
	var stores []api.Store
	err := o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) (err error) {
		stores, err = pd.AllStores(ctx)
		return err
	})
	stores = slices.DeleteFunc(stores, func(s api.Store) bool {
		return s.Store.Address != name || s.Store.StateName == api.Tombstone && s.Store.ReplacedBy == 0
	})
	if err != nil || len(stores) < 2 {
		return name, err
	}
	if lost := lostStore(stores); force && lost != 0 {
		return fmt.Sprint(lost), nil
	}
	return "", errors.Errorf("the stores %v share the address %s, because one has replaced another: name the store by its "+
		"ID; %s shows which store is up. A lost store needs no deletion, and %s forgets it once it is removed",
		storesAt(stores, name), name, o.ctl("store"), o.ctl("store remove-tombstone"))
}

// lostStore returns the store that --force means among several at one address, or 0. A successor that is
// silent may be lost too, or may only restart.
func lostStore(stores []api.Store) uint64 {
	removed := func(s api.Store) bool { return s.Store.StateName == api.Tombstone }
	remaining := slices.DeleteFunc(slices.Clone(stores), removed)
	switch {
	case len(remaining) > 1: // one of them may be marked as replaced
		replaced := slices.IndexFunc(remaining, func(s api.Store) bool { return s.Store.ReplacedBy != 0 })
		return remaining[max(replaced, 0)].Store.Id
	case len(remaining) == 0 || remaining[0].Store.StateName == api.Up:
		return stores[slices.IndexFunc(stores, removed)].Store.Id
	}
	return 0
}

// whyNotDeleted adds advice to the error.
func (o *options) whyNotDeleted(id uint64, err error) error {
	var refused *pdapi.Error
	if stderrors.As(err, &refused) && strings.Contains(refused.Message, "ErrStoresNotEnough") {
		return fmt.Errorf("%w; start another store first (`shoal playground scale-out` in a playground), or have "+
			"fewer replicas (%s); a store whose data is lost can be given up at once: %s",
			err, o.ctl("config set max-replicas N"), o.ctl(fmt.Sprintf("store delete %d --force", id)))
	}
	return err
}

// waitDrained shows how many regions a store still has, until it is empty.
func (o *options) waitDrained(cmd *cobra.Command, id uint64) error {
	pd, err := o.api()
	if err != nil {
		return err
	}
	ctx, cancel := o.interruptible(cmd)
	defer cancel()
	began := time.Now()
	if err := pd.WaitDrained(ctx, id, func(left string) { cmd.PrintErrln(o.commands(left)) }); err != nil {
		return o.explain(ctx, errors.Annotatef(err, "store %d goes on being drained", id))
	}
	if o.output == asJSON {
		return nil // the answer is already printed
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "store %d is a tombstone after %s; its process can be stopped\n", id,
		brief(time.Since(began)))
	return err
}

func storeCancelCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:     "cancel-delete STORE",
		Short:   "Stop the removal of a store that is being drained",
		Example: `  shoal ctl store cancel-delete 4`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.changeStore(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) (string, string, error) {
				s, err := pd.Store(ctx, id)
				if err == nil && s.Store.StateName != api.Offline {
					return "", "", errors.Errorf("store %d is not being drained; it is %s", id, s.Store.StateName)
				}
				if err != nil {
					return "", "", err
				}
				said, err := pd.SetStoreState(ctx, id, api.Up)
				return said, fmt.Sprintf("store %d stays", id), err
			})
		},
	}
}

func storeForgetCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:     "remove-tombstone",
		Short:   "Forget the stores that were removed",
		Example: `  shoal ctl store remove-tombstone`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				said, err := pd.ForgetTombstones(ctx)
				if err != nil {
					return err
				}
				return opts.say(cmd, said, "the stores that were removed are forgotten")
			})
		},
	}
}

func storeLabelCommand(opts *options) *cobra.Command {
	var replace bool
	cmd := &cobra.Command{
		Use:   "label STORE KEY=VALUE...",
		Short: "Set a store's labels: its zone, its host",
		Long: `Set a store's labels: its zone, its host. Labels that are not named stay as they are; KEY= removes one.

The scheduler keeps the replicas of a region apart by the labels zone, rack and host. To use other labels:
shoal ctl config set location-labels site,machine`,
		Example: `  shoal ctl store label 1 zone=z1 host=h1
  shoal ctl store label 1 host=
  shoal ctl store label 1 zone=z2 --replace`,
		Args: cobra.MinimumNArgs(2), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			labels, err := pairs(args[1:])
			if err != nil {
				return err
			}
			return opts.changeStore(cmd, args[:1], func(ctx context.Context, pd *pdapi.Client, id uint64) (string, string,
				error,
			) {
				said, err := pd.LabelStore(ctx, id, labels, replace)
				if err != nil {
					return "", "", err
				}
				s, err := pd.Store(ctx, id)
				ours := fmt.Sprintf("store %d has the labels %s", id, strings.Join(labelsOf(s), ", "))
				if len(s.Store.Labels) == 0 {
					ours = fmt.Sprintf("store %d has no labels", id)
				}
				return said, ours, err
			})
		},
	}
	cmd.Flags().BoolVar(&replace, "replace", false, "the labels given are all that the store has then")
	return cmd
}

func storeWeightCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "weight STORE LEADERS DATA",
		Short: "Set a store's share of the leaders and of the data",
		Long:  `Set a store's share of the leaders and of the data, compared with a store of weight 1. With 0 it gets as little as can be.`,
		Example: `  shoal ctl store weight 1 2 3
  shoal ctl store weight 1 0 1`,
		Args: cobra.ExactArgs(3), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			var weights [2]float64
			for i, word := range args[1:] {
				var err error
				if weights[i], err = strconv.ParseFloat(word, 64); err != nil || !(weights[i] >= 0) {
					return errors.Errorf("%q is not a weight; it must be a number that is not negative", word)
				}
			}
			return opts.changeStore(cmd, args[:1], func(ctx context.Context, pd *pdapi.Client, id uint64) (string, string,
				error,
			) {
				said, err := pd.WeighStore(ctx, id, weights[0], weights[1])
				return said, fmt.Sprintf("store %d has weight %g for leaders and %g for data", id, weights[0], weights[1]), err
			})
		},
	}
}

// The limits of a store, by the scheduler's names.
const (
	addPeerLimit    = "add-peer"
	removePeerLimit = "remove-peer"
)

func storeLimitCommand(opts *options) *cobra.Command {
	var only string
	cmd := &cobra.Command{
		Use:   "limit [STORE|all [RATE]]",
		Short: "Show or set how many peers a minute may come to and go from a store",
		Long:  `Show or set how many peers a minute may come to and go from a store. --only sets one of the two.`,
		Example: `  shoal ctl store limit
  shoal ctl store limit 1
  shoal ctl store limit 1 30
  shoal ctl store limit all 60 --only add-peer`,
		Args:              cobra.MaximumNArgs(2),
		ValidArgsFunction: opts.complete(storesOrAll),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return opts.showLimits(cmd, args)
			}
			rate, err := strconv.ParseFloat(args[1], 64)
			if err != nil || !(rate > 0) {
				return errors.Errorf("%q is not a rate; it must be a number of peers a minute above 0", args[1])
			}
			kinds := []string{addPeerLimit, removePeerLimit}
			if only != "" {
				if !slices.Contains(kinds, only) {
					return errors.Errorf("--only is %q; it must be %s or %s", only, addPeerLimit, removePeerLimit)
				}
				kinds = []string{only}
			}
			return opts.setLimits(cmd, args[0], kinds, rate)
		},
	}
	cmd.Flags().StringVar(&only, "only", "", "the `kind` of limit: add-peer or remove-peer; both without it")
	return cmd
}

func storesOrAll(ctx context.Context, pd *pdapi.Client) ([]string, error) {
	ids, err := storeIDs(ctx, pd)
	return append(ids, cobra.CompletionWithDesc("all", "every store")), err
}

// showLimits prints the limits of all stores, or of one.
func (o *options) showLimits(cmd *cobra.Command, which []string) error {
	if len(which) > 0 && which[0] == "all" {
		which = nil
	}
	return o.askStore(cmd, which, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
		limits, err := pd.StoreLimits(ctx)
		if err != nil {
			return err
		}
		stores, err := pd.Stores(ctx)
		if err != nil {
			return err
		}
		if id != 0 {
			stores = slices.DeleteFunc(stores, func(s api.Store) bool { return s.Store.Id != id })
			maps.DeleteFunc(limits, func(store uint64, _ api.StoreLimit) bool { return store != id })
			if len(stores) == 0 {
				return errors.Errorf("there is no store %d; %s lists all", id, o.ctl("store"))
			}
		}
		return o.print(cmd.OutOrStdout(), limits, func(t table.Writer) {
			head(t, "store>", "address", "add-peer>", "remove-peer>")
			for _, s := range stores {
				of := limits[s.Store.Id]
				t.AppendRow(table.Row{s.Store.Id, s.Store.Address, perMinute(of.AddPeer), perMinute(of.RemovePeer)})
			}
		})
	})
}

func perMinute(rate float64) string { return fmt.Sprintf("%g/min", rate) }

func (o *options) setLimits(cmd *cobra.Command, which string, kinds []string, rate float64) error {
	args, whose := []string{which}, "store "+which
	if which == "all" {
		args, whose = nil, "each store"
	}
	return o.changeStore(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) (said, ours string,
		err error,
	) {
		for _, kind := range kinds {
			if said, err = pd.LimitStore(ctx, id, kind, rate); err != nil {
				return "", "", err
			}
		}
		return said, fmt.Sprintf("%s of %s: %s", strings.Join(kinds, " and "), whose, perMinute(rate)), nil
	})
}
