package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// dataCommand shows the kind of data that the cluster holds, and lets an emptied cluster forget it.
func dataCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "data",
		Short: "Show whether the cluster holds raw keys, transactions or both, or change it",
		Long: `Show whether the cluster holds raw keys, transactions or both, or change it.

The first write decides. Shoal's clients and commands write transactions, so only
a raw client of TiKV or --txn=false chooses raw keys; the stores' storage.enable-txn
rules that out. If the write is one of API version 2, the cluster has keyspaces,
which hold both. A cluster with transactions can get keyspaces later.
A cluster whose keys were all deleted can forget what it held. Then its next
write decides again.`,
		Example: `  shoal ctl data
  shoal ctl data keyspaces
  shoal ctl data forget`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				d, err := pd.Data(ctx)
				if err != nil {
					return err
				}
				return opts.showData(cmd, d)
			})
		},
	}
	cmd.AddCommand(dataForgetCommand(opts), dataKeyspacesCommand(opts))
	return cmd
}

func (o *options) showData(cmd *cobra.Command, d api.Data) error {
	if o.output == asJSON {
		return o.print(cmd.OutOrStdout(), d, nil)
	}
	text := fmt.Sprintf("the cluster holds %s data", d.Kind)
	switch {
	case d.Changing:
		text = fmt.Sprintf("the cluster is about to forget that it held %s data, and serves nothing meanwhile; it waits: %s",
			d.Kind, d.WaitsFor)
	case d.Becomes != "":
		text = fmt.Sprintf("the cluster holds %s data, and is about to have keyspaces; it serves its data meanwhile, and waits: %s",
			d.Kind, d.WaitsFor)
	case d.Kind == "":
		text = "the cluster holds nothing; the first write decides between raw keys, transactions, and keyspaces for both"
	case d.Kind == registration.KeyspaceData:
		text = "the cluster has keyspaces, which hold raw keys and transactions"
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}

func dataForgetCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "forget",
		Short: "Let an emptied cluster hold another kind of data",
		Long: `Let an emptied cluster hold another kind of data: its next write decides again.

The cluster serves nothing until all stores have found that they are empty, which
takes about a minute. If there is data left, it goes on as before.`,
		Example: `  shoal ctl data forget`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: opts.changingData((*pdapi.Client).ForgetData),
	}
}

func dataKeyspacesCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "keyspaces",
		Short: "Change a cluster with transactions to one with keyspaces",
		Long: `Change a cluster with transactions to one with keyspaces.

Its data stays where it is, and its clients continue during the change, which
takes about a minute. Afterwards clients of API version 2 can use raw keys and
transactions in keyspaces beside them.

Keys that begin with r or x belong to keyspaces then. If there is such a key, or
an old version of one, nothing changes, and the command names the key. The change
cannot be undone. The scheduler runs gc from then on, also if a client did before.`,
		Example: `  shoal ctl data keyspaces`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: opts.changingData((*pdapi.Client).ReserveKeyspaces),
	}
}

// changingData returns the function of a command that changes the cluster's kind of data.
func (o *options) changingData(begin func(*pdapi.Client, context.Context) (api.Data, error),
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		ctx, stop := o.interruptible(cmd)
		defer stop()
		pd, err := o.api()
		if err != nil {
			return err
		}
		o.connection.close() // a shell's client is for the old kind of data
		d, err := changeData(ctx, pd, begin, func(waits string) { cmd.PrintErrln(waits) })
		if err == nil {
			err = o.showData(cmd, d)
		}
		return o.explain(ctx, err)
	}
}

const (
	changePoll = 200 * time.Millisecond
	// noLeaderTimeout is how long a command keeps waiting for a change while no scheduler leads.
	noLeaderTimeout = 30 * time.Second
)

// changeData begins to change the cluster's kind of data, and waits until this is done. It reports what the
// cluster waits for. If another scheduler leads meanwhile, that one continues the change.
func changeData(ctx context.Context, pd *pdapi.Client, begin func(*pdapi.Client, context.Context) (api.Data, error),
	report func(waits string),
) (api.Data, error) {
	d, err := begin(pd, ctx)
	poll := time.NewTicker(changePoll)
	defer poll.Stop()
	for last, answered := "", time.Now(); err == nil && (d.Changing || d.Becomes != ""); {
		if d.WaitsFor != last && d.WaitsFor != "" {
			last = d.WaitsFor
			report(last)
		}
		select {
		case <-ctx.Done():
			return d, errors.Annotate(ctx.Err(), "the cluster goes on with it")
		case <-poll.C:
		}
		next, failed := pd.Data(ctx)
		switch {
		case failed == nil:
			d, answered = next, time.Now()
		case !withoutLeader(failed) || time.Since(answered) > noLeaderTimeout:
			err = errors.Annotate(failed, "the cluster goes on with it")
		}
	}
	if err == nil && d.Failed != "" {
		err = errors.Errorf("the cluster still holds %s data: %s", d.Kind, d.Failed)
	}
	return d, err
}

// withoutLeader reports whether a request failed because no scheduler leads, or answers.
func withoutLeader(err error) bool {
	var unreachable *pdapi.UnreachableError
	var refused *pdapi.Error
	return stderrors.As(err, &unreachable) || stderrors.As(err, &refused) && refused.Code == http.StatusServiceUnavailable
}
