package ctl

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// tokenPrefix begins each secret, so that scanners can find one that has leaked.
const tokenPrefix = "shoal_"

func accessTokenCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Create, list and revoke bearer tokens for the HTTP gateway",
		Long: `Create, list and revoke bearer tokens for the HTTP gateway ("shoal http").

A token has only the grants of its name, also while grants are not enforced. Only
gateways accept tokens, and only in a cluster with TLS.`,
		Example: `  shoal ctl access token create shop --expires 720h
  shoal ctl access token list
  shoal ctl access token revoke 3f9a1c07be52`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions, RunE: help,
	}
	cmd.AddCommand(tokenCreateCommand(opts), tokenListCommand(opts), tokenRevokeCommand(opts))
	return cmd
}

func tokenCreateCommand(opts *options) *cobra.Command {
	var expires time.Duration
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Print a new token with the grants of a name",
		Long: `Print a new token with the grants of a name.

The token is shown only once: the cluster keeps its hash. Send it in the header
"Authorization: Bearer TOKEN".`,
		Example: `  shoal ctl access token create shop --expires 720h`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(certificateNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("expires") && (expires < time.Second || expires/time.Second > math.MaxUint32) {
				return errors.Errorf("--expires is %v; it must be between a second and a century", expires)
			}
			random := make([]byte, 32)
			_, _ = rand.Read(random) // it never fails
			secret := tokenPrefix + base64.RawURLEncoding.EncodeToString(random)
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				token, err := pd.CreateToken(ctx,
					api.NewToken{Name: args[0], Hash: api.TokenHash(secret), Lifetime: uint32(expires / time.Second)})
				if err != nil {
					return err
				}
				if opts.output == asJSON {
					return opts.print(cmd.OutOrStdout(), struct {
						api.Token
						Secret string `json:"token"`
					}{token, secret}, nil)
				}
				cmd.PrintErrf("token %s has the grants of '%s', and is shown only now; expires: %s\n", token.ID,
					form.Printable(token.Name), tokenExpiry(token))
				_, err = fmt.Fprintln(cmd.OutOrStdout(), secret)
				return err
			})
		},
	}
	cmd.Flags().Var((*days)(&expires), "expires", "`time` after which the token is no longer valid (default: never)")
	return cmd
}

func tokenExpiry(t api.Token) string {
	if t.Expires == 0 {
		return "never"
	}
	return form.Time(time.Unix(t.Expires, 0))
}

func tokenListCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "Show the valid tokens, without their secrets", Example: `  shoal ctl access token list`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				tokens, err := pd.Tokens(ctx)
				if err != nil {
					return err
				}
				return opts.print(cmd.OutOrStdout(), tokens, func(t table.Writer) {
					head(t, "id", "name", "created", "expires", "made by")
					for _, k := range tokens {
						created := form.Time(time.Unix(k.Created, 0))
						t.AppendRow(table.Row{k.ID, form.Printable(k.Name), created, tokenExpiry(k), form.Printable(k.Maker)})
					}
					t.SetCaption("%s", form.Count(len(tokens), "token"))
				})
			})
		},
	}
}

func tokenRevokeCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a token",
		Long: `Revoke a token. ID is from "token list", or the token itself.

Gateways refuse it within 5 seconds, and end its watches. One that reaches no
scheduler stops serving after 5 minutes.`,
		Example: `  shoal ctl access token revoke 3f9a1c07be52`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			id := args[0]
			if strings.HasPrefix(id, tokenPrefix) { // the secret must not reach a URL or a log
				id = api.TokenHash(id)[:api.TokenIDLen]
			}
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				token, err := pd.RevokeToken(ctx, id)
				if err != nil {
					return err
				}
				said := fmt.Sprintf("token %s of '%s' is revoked", token.ID, token.Name)
				return opts.say(cmd, said, "%s", said)
			})
		},
	}
}
