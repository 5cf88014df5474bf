package ctl

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

const (
	// canStopEvery is the interval of the checks of --wait.
	canStopEvery = time.Second
	// storeAnswersBy is the time after which can-stop does not rely on a store.
	storeAnswersBy = 2 * time.Second
)

func storeCanStopCommand(opts *options) *cobra.Command {
	var patient bool
	cmd := &cobra.Command{
		Use:   "can-stop STORE...",
		Short: "Check that the cluster can spare these stores now",
		Long: `Check that all regions keep a majority that has caught up if these stores stop together. A store is named by its
ID or its address. The exit code is 0 if they can stop. Otherwise it is 1, and the command names what is missing.

The command relies only on stores that answer it. It reserves nothing, so let only one procedure stop stores at a time.`,
		Example: `  shoal ctl store can-stop 1
  shoal ctl store can-stop 10.0.0.4:20160 --wait`,
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := opts.canStop(cmd, args)
			if err == nil && patient {
				res, err = opts.awaitCanStop(cmd, args, res)
			}
			if err != nil {
				return err
			}
			names := "store " + strings.Join(args, " and store ")
			if opts.output == asJSON {
				err = opts.print(cmd.OutOrStdout(), res, nil)
			} else if res.CanStop {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s can stop: all regions keep a majority that has caught up\n", names)
			}
			if !res.CanStop {
				return errors.Errorf("%s cannot stop now: %s", names, strings.Join(res.Missing, "; "))
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&patient, "wait", false, "wait until the stores can stop, however long that takes")
	return cmd
}

// awaitCanStop repeats the check until it succeeds, and prints each change of what is missing. It also waits
// through errors, such as those of an election of the schedulers.
func (o *options) awaitCanStop(cmd *cobra.Command, names []string, res api.CanStop) (api.CanStop, error) {
	ctx, cancel := o.interruptible(cmd)
	defer cancel()
	for last := ""; !res.CanStop; {
		if missing := strings.Join(res.Missing, "; "); missing != last {
			cmd.PrintErrln("waiting: " + missing)
			last = missing
		}
		select {
		case <-ctx.Done():
			return res, errors.Errorf("interrupted while waiting: %s", last)
		case <-time.After(canStopEvery):
		}
		var err error
		if res, err = o.canStop(cmd, names); err != nil {
			res = api.CanStop{Missing: []string{err.Error()}}
		}
	}
	return res, nil
}

// canStop checks once. A name stands for all stores at its address. Consider a script that has kept the ID
// from before a disk was replaced: no region needs that store, but the script stops its successor.
func (o *options) canStop(cmd *cobra.Command, names []string) (res api.CanStop, err error) {
	err = o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		stores, err := pd.AllStores(ctx)
		if err != nil {
			return err
		}
		var stopping []uint64
		for _, name := range names {
			i := slices.IndexFunc(stores, func(s api.Store) bool {
				return name == s.Store.Address || name == strconv.FormatUint(s.Store.Id, 10)
			})
			if i < 0 {
				return errors.Errorf("no store has the ID or address %q; %s lists them", name, o.ctl("store"))
			}
			stopping = append(stopping, storesAt(stores, stores[i].Store.Address)...)
		}
		res, err = pd.CanStop(ctx, stopping, unreachableStores(ctx, stores, pd.Security()))
		return err
	})
	return res, err
}

// unreachableStores returns the stores that do not serve at this moment.
func unreachableStores(ctx context.Context, stores []api.Store, security rpc.Security) []uint64 {
	ctx, cancel := context.WithTimeout(ctx, storeAnswersBy)
	defer cancel()
	ids := make([]uint64, len(stores))
	var asking sync.WaitGroup
	for i, s := range stores {
		if s.Store.StateName == api.Tombstone {
			continue
		}
		asking.Go(func() {
			if err := serves(ctx, s.Store.Address, "", dialPlainly, security); err != nil {
				ids[i] = s.Store.Id
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(ids, func(id uint64) bool { return id == 0 })
}
