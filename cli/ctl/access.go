package ctl

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// accessCommand shows and changes who may do what.
func accessCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "access",
		Short: "Determine which client may read or write which keys",
		Long: `Determine which client may read or write which keys.

A grant gives the name in a certificate a right: to read or to write the keys of a
keyspace; monitor, which shows the cluster's state; or admin, which allows everything.
Grants have no effect on certificates until "audit" counts, and "enforce" refuses, what
they do not allow.`,
		Example: `  shoal ctl access grant ann admin
  shoal ctl access grant shop write --keyspace shop
  shoal ctl access audit
  shoal ctl access list
  shoal ctl access enforce`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions, RunE: help,
	}
	cmd.AddCommand(accessListCommand(opts), accessGrantCommand(opts), accessRevokeCommand(opts),
		accessAuditCommand(opts), accessEnforceCommand(opts), accessRevokeCertCommand(opts), accessTokenCommand(opts))
	return cmd
}

// changeAccess performs an action, and shows the grants after it.
func (o *options) changeAccess(cmd *cobra.Command,
	action func(ctx context.Context, pd *pdapi.Client) (api.Access, error),
) error {
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		a, err := action(ctx, pd)
		if err != nil {
			return err
		}
		if err := o.showAccess(cmd, a); err != nil {
			return err
		}
		if name := cmd.Name(); strings.HasPrefix(name, "revoke") || name == "list" {
			err = o.showRevokedKeys(cmd, a)
			warnOfUnconfirmed(cmd, a)
		}
		return err
	})
}

func (o *options) showAccess(cmd *cobra.Command, a api.Access) error {
	if o.output == asTable {
		text := map[access.Mode]string{
			access.Open:     "nothing is checked: every accepted certificate may do everything",
			access.Audit:    "requests that no grant allows are served, and counted",
			access.Enforced: "requests that no grant allows are refused",
		}[a.Mode]
		if _, err := fmt.Fprintln(cmd.OutOrStdout(), text); err != nil || len(a.Grants) == 0 {
			return err
		}
	}
	err := o.print(cmd.OutOrStdout(), a, func(t table.Writer) {
		head(t, "certificate", "right", "keys")
		for _, g := range a.Grants {
			t.AppendRow(table.Row{form.Printable(g.Certificate), g.Right, grantedKeys(g)})
		}
	})
	if err != nil || o.output != asTable || len(a.Refused) == 0 {
		return err
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), "\nrequests of the last hour that no grant allows:"); err != nil {
		return err
	}
	return o.print(cmd.OutOrStdout(), a, func(t table.Writer) {
		head(t, "certificate", "may not", "times>", "last")
		for _, r := range a.Refused {
			last := form.Time(time.Unix(r.Last, 0))
			t.AppendRow(table.Row{form.Printable(r.Certificate), form.Printable(r.May), r.Count, last})
		}
	})
}

// grantedKeys describes the keys of a grant.
func grantedKeys(g access.Grant) string {
	keys := "those without a keyspace"
	switch {
	case g.Right == access.Admin:
		return "all"
	case g.Right == access.Monitor:
		return "none"
	case g.Keyspace != "":
		keys = "keyspace " + g.Keyspace
	}
	if len(g.Prefix) > 0 {
		keys += ", raw keys that begin with " + form.Auto.Show(g.Prefix)
	}
	return keys
}

func accessListCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "Show all grants", Example: `  shoal ctl access list`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.changeAccess(cmd, func(ctx context.Context, pd *pdapi.Client) (api.Access, error) {
				return pd.Access(ctx)
			})
		},
	}
}

// grantKeys are the flags that select the keys of a grant.
type grantKeys struct{ keyspace, prefix string }

func (k *grantKeys) flags(cmd *cobra.Command, verb string) {
	f := cmd.Flags()
	f.StringVar(&k.keyspace, "keyspace", "", verb+" the keys of this `keyspace`")
	f.StringVar(&k.prefix, "prefix", "", verb+" the raw keys that begin with this `key`")
}

// parsedPrefix returns the prefix, or nil if the flag is not set.
func (k *grantKeys) parsedPrefix(cmd *cobra.Command) (access.Prefix, error) {
	if !cmd.Flags().Changed("prefix") {
		return nil, nil
	}
	f := forms{in: form.Auto, owner: cmd}
	prefix, err := f.in.Parse(f.doubted(k.prefix))
	return prefix, errors.Annotate(err, "--prefix")
}

func accessGrantCommand(opts *options) *cobra.Command {
	var keys grantKeys
	cmd := &cobra.Command{
		Use:   "grant CERTIFICATE RIGHT",
		Short: "Give the owner of a certificate a right: read, write, monitor or admin",
		Long: `Give the owner of a certificate a right: read, write, monitor or admin.

CERTIFICATE is the name in it: the common name, unless security.cert-name selects
another. Without --keyspace, read and write are for the keys that belong to no
keyspace. Raw keys can also be granted by --prefix. Another right for the same keys
replaces the earlier one.

Monitor allows the dashboard and the commands that show the cluster's state. It shows
no users' keys, and stands beside the certificate's other grants.

Read also allows ending other transactions whose time is over, because their locks
would otherwise stop the reader.`,
		Example: `  shoal ctl access grant shop write --keyspace shop
  shoal ctl access grant reports read --keyspace shop --prefix sales/
  shoal ctl access grant ops monitor
  shoal ctl access grant ann admin`,
		Args: cobra.ExactArgs(2),
		ValidArgsFunction: opts.complete(certificateNames, words(string(access.Read), string(access.Write),
			string(access.Monitor), string(access.Admin))),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := keys.parsedPrefix(cmd)
			if err != nil {
				return err
			}
			g := access.Grant{Certificate: args[0], Right: access.Right(args[1]), Keyspace: keys.keyspace, Prefix: prefix}
			if err := g.Validate(); err != nil {
				return err
			}
			return opts.changeAccess(cmd, func(ctx context.Context, pd *pdapi.Client) (api.Access, error) {
				return pd.Grant(ctx, g)
			})
		},
	}
	keys.flags(cmd, "grant")
	return cmd
}

func accessRevokeCommand(opts *options) *cobra.Command {
	var keys grantKeys
	var right string
	var noKeyspace bool
	cmd := &cobra.Command{
		Use:   "revoke CERTIFICATE",
		Short: "Remove grants of a certificate",
		Long: `Remove grants of a certificate: all, or those that the flags select.

All stores know the change after their next heartbeat, within about ten seconds.
This command and "list" name the stores that have not confirmed it.`,
		Example: `  shoal ctl access revoke shop
  shoal ctl access revoke reports --keyspace shop
  shoal ctl access revoke ops --right monitor`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: opts.complete(certificateNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := keys.parsedPrefix(cmd)
			if err != nil {
				return err
			}
			r := access.Revocation{Certificate: args[0], Prefix: prefix, Right: access.Right(right)}
			if noKeyspace || keys.keyspace != "" {
				r.Keyspace = &keys.keyspace
			}
			return opts.changeAccess(cmd, func(ctx context.Context, pd *pdapi.Client) (api.Access, error) {
				return pd.Revoke(ctx, r)
			})
		},
	}
	keys.flags(cmd, "revoke")
	cmd.Flags().BoolVar(&noKeyspace, "no-keyspace", false, "revoke the keys that belong to no keyspace")
	cmd.MarkFlagsMutuallyExclusive("keyspace", "no-keyspace")
	cmd.Flags().StringVar(&right, "right", "", "revoke only the grants of this `right`")
	return cmd
}

func accessAuditCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "audit",
		Short: "Count and log the requests that no grant allows, but serve them",
		Long: `Count and log the requests that no grant allows, but serve them.

"shoal ctl access list" shows them. The command also ends "enforce".`,
		Example: `  shoal ctl access audit`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.setAccessMode(cmd, api.AccessMode{Mode: access.Audit})
		},
	}
}

func accessEnforceCommand(opts *options) *cobra.Command {
	q := api.AccessMode{Mode: access.Enforced}
	cmd := &cobra.Command{
		Use:   "enforce",
		Short: "Refuse the requests that no grant allows",
		Long: `Refuse the requests that no grant allows.

All stores do so after their next heartbeat, within about ten seconds. The command
needs a certificate with the right admin. It fails if a client uses the certificate
of the stores and schedulers, because that one may do everything, or if a store or
a scheduler would be refused. Without --force, it also fails while "shoal ctl access list"
shows a program that lacks a grant. "shoal ctl access audit" ends the enforcement.`,
		Example: `  shoal ctl access enforce`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error { return opts.setAccessMode(cmd, q) },
	}
	cmd.Flags().BoolVar(&q.Force, "force", false, "also if that locks out programs that the audit has seen")
	return cmd
}

func (o *options) setAccessMode(cmd *cobra.Command, q api.AccessMode) error {
	return o.changeAccess(cmd, func(ctx context.Context, pd *pdapi.Client) (api.Access, error) {
		return pd.SetAccessMode(ctx, q)
	})
}

// certificateNames offers the names that have grants.
func certificateNames(ctx context.Context, pd *pdapi.Client) (names []string, err error) {
	a, err := pd.Access(ctx)
	for _, g := range a.Grants {
		names = append(names, g.Certificate)
	}
	return names, err
}
