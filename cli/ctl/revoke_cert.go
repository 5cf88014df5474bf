package ctl

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func accessRevokeCertCommand(opts *options) *cobra.Command {
	var q api.KeyRevocation
	cmd := &cobra.Command{
		Use:   "revoke-cert FILE|FINGERPRINT",
		Short: "Refuse the key of a certificate, and close its connections",
		Long: `Refuse the key of a certificate, and close its connections.

FILE is the certificate. FINGERPRINT is the SHA-256 hash of its public key, as in
"shoal ctl audit-log -o json". All certificates for this key are refused, whether or
not grants are enforced. The key of an authority revokes all that it has signed. A
certificate with the same name and another key keeps the name's grants.

The gateway tokens that were created with the key end too, and --undo does not restore
them. "openssl x509 -fingerprint" prints another hash, which revokes nothing.

Schedulers know the change within a second, stores after their next heartbeat. This
command and "list" name those that have not confirmed it.`,
		Example: `  shoal ctl access revoke-cert shop.pem
  shoal ctl access revoke-cert shop.pem --undo`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.FixedCompletions([]string{"pem", "crt"}, cobra.ShellCompDirectiveFilterFileExt),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if q.Fingerprint, err = fingerprintOf(args[0]); err != nil {
				return err
			}
			if _, err := q.Key(); err != nil {
				return err
			}
			return opts.changeAccess(cmd, func(ctx context.Context, pd *pdapi.Client) (api.Access, error) {
				a, err := pd.RevokeKey(ctx, q)
				if err != nil || q.Undo {
					return a, err
				}
				if q.Fingerprint == args[0] {
					cmd.PrintErrln("the cluster cannot verify that a key has this hash, and the hash of a whole certificate " +
						"revokes nothing: if in doubt, give the certificate's file")
				}
				left, err := pd.Tokens(ctx)
				if err != nil { // the caller may have revoked its own key
					cmd.PrintErrln("the remaining tokens are not checked:", err)
				}
				reportTokens(cmd, a.EndedTokens, left)
				return a, nil
			})
		},
	}
	cmd.Flags().BoolVar(&q.Undo, "undo", false, "accept the key again")
	cmd.Flags().BoolVar(&q.Force, "force", false, "also if you, a store or a scheduler use the key")
	return cmd
}

// reportTokens names the tokens that have ended with a key, and those that the key may have created.
func reportTokens(cmd *cobra.Command, ended, left []api.Token) {
	for _, k := range ended {
		cmd.PrintErrf("token %s of '%s' was created with this key, and is revoked too\n", k.ID, form.Printable(k.Name))
	}
	for _, k := range left {
		if len(k.MakerKeys) == 0 {
			cmd.PrintErrf("token %s of '%s' stays valid, and its maker is not known: `shoal ctl access token revoke %[1]s` "+
				"ends it\n", k.ID, form.Printable(k.Name))
		}
	}
}

// fingerprintOf returns the fingerprint that an argument names.
func fingerprintOf(arg string) (string, error) {
	if _, err := access.ParseFingerprint(arg); err == nil {
		return arg, nil
	}
	if _, err := os.Stat(arg); os.IsNotExist(err) {
		return "", errors.Errorf("%q is neither a file nor a fingerprint of 64 hexadecimal digits", arg)
	}
	return rpc.FingerprintOf(arg)
}

// showRevokedKeys prints the table of revoked keys, if there are any.
func (o *options) showRevokedKeys(cmd *cobra.Command, a api.Access) error {
	if o.output != asTable || len(a.RevokedKeys) == 0 {
		return nil
	}
	return o.print(cmd.OutOrStdout(), a, func(t table.Writer) {
		head(t, "revoked key")
		for _, key := range a.RevokedKeys {
			t.AppendRow(table.Row{key})
		}
	})
}

// warnOfUnconfirmed names the processes that may not know the latest change.
func warnOfUnconfirmed(cmd *cobra.Command, a api.Access) {
	if len(a.Unconfirmed) > 0 {
		cmd.PrintErrf("these stores may still follow earlier grants: %s. Each confirms a change with its second "+
			"heartbeat, and `shoal ctl access list` names those that have not.\n",
			strings.Trim(fmt.Sprint(a.Unconfirmed), "[]"))
	}
	if len(a.UnconfirmedSchedulers) > 0 {
		cmd.PrintErrf("these schedulers have not confirmed the revoked keys: %s. Those that run do so within ten seconds.\n",
			strings.Join(a.UnconfirmedSchedulers, ", "))
	}
}
