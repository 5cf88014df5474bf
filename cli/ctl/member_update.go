package ctl

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
)

func updateCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "update NAME PEER-URL...",
		Short: "Register other addresses at which the schedulers reach one of them",
		Long: `Register other addresses at which the schedulers reach one of them. A scheduler
does this itself whenever it starts. The command is for one that does not run,
and whose address another machine has now.`,
		Example:           "  shoal ctl member update scheduler-3 http://10.0.0.13:2380",
		Args:              cobra.MinimumNArgs(2),
		ValidArgsFunction: opts.complete(memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.tell(cmd, args[0], func(ctx context.Context, pd *pdapi.Client) (string, error) {
				return pd.SetPeerURLs(ctx, args[0], args[1:])
			})
		},
	}
}
