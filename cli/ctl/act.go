package ctl

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Code shared by all commands that read from the scheduler or change its state.

// idArgument parses an id.
func idArgument(word string) (uint64, error) {
	id, err := strconv.ParseUint(word, 10, 64)
	if err != nil || id == 0 {
		return 0, errors.Errorf("%q is not an id; it must be a number above 0", word)
	}
	return id, nil
}

// idArguments parses several ids.
func idArguments(words []string) ([]uint64, error) {
	var ids []uint64
	for _, word := range words {
		id, err := idArgument(word)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// ask calls action with a client of the scheduler and the id in the first argument, or 0 if there is none.
func (o *options) ask(cmd *cobra.Command, args []string, action func(ctx context.Context, pd *pdapi.Client,
	id uint64) error,
) error {
	var id uint64
	if len(args) > 0 {
		var err error
		if id, err = idArgument(args[0]); err != nil {
			return err
		}
	}
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error { return action(ctx, pd, id) })
}

// askStore is ask for a store, which the argument may also name by its address.
func (o *options) askStore(cmd *cobra.Command, args []string, action func(ctx context.Context, pd *pdapi.Client,
	id uint64) error,
) error {
	if len(args) == 0 || !strings.Contains(args[0], ":") {
		return o.ask(cmd, args, action)
	}
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		stores, err := pd.Stores(ctx)
		if err != nil {
			return err
		}
		ids := storesAt(stores, args[0]) // a lost store shares its address with its successor for a while
		switch {
		case len(ids) == 0:
			return errors.Errorf("no store has the address %s; %s shows their addresses", args[0], o.ctl("store"))
		case len(ids) > 1:
			return errors.Errorf("the stores %v share the address %s: name the store by its ID; %s shows which store is up",
				ids, args[0], o.ctl("store"))
		}
		return action(ctx, pd, ids[0])
	})
}

// storesAt returns the IDs of the stores that are registered at an address.
func storesAt(stores []api.Store, address string) (ids []uint64) {
	for i := range stores {
		if stores[i].Store.Address == address {
			ids = append(ids, stores[i].Store.Id)
		}
	}
	return ids
}

// asking calls action with a client of the scheduler, and adds advice to its error.
func (o *options) asking(cmd *cobra.Command, action func(ctx context.Context, pd *pdapi.Client) error) error {
	pd, err := o.api()
	if err != nil {
		return err
	}
	ctx, cancel := o.context(cmd)
	defer cancel()
	return o.explain(ctx, refusal(ctx, pd, action(ctx, pd)))
}

// say prints the scheduler's answer with -o json, and otherwise a sentence made from format and args.
func (o *options) say(cmd *cobra.Command, said, format string, args ...any) error {
	if o.output == asJSON {
		return o.print(cmd.OutOrStdout(), said, nil)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), form.Printable(fmt.Sprintf(format, args...)))
	return err
}

// ctl returns the command line for this cluster, for use in hints.
func (o *options) ctl(rest string) string {
	flags := ""
	if o.pd != usualPD && o.pd != os.Getenv(endpointsVariable) {
		flags = "--pd " + o.pd + " "
	}
	if o.files.Cert != pdapi.SecurityFromEnvironment().Cert {
		flags += fmt.Sprintf("--cacert %s --cert %s --key %s ", o.files.CA, o.files.Cert, o.files.Key)
	}
	return "`shoal ctl " + flags + rest + "`"
}
