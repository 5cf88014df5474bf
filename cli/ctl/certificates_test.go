//go:build e2e

package ctl

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/shoaltest"
)

func TestAClusterWithCertificates(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	member, err := a.IssueUntil(time.Now().Add(50*time.Minute), "member", "127.0.0.1")
	require.NoError(t, err)
	ann, err := a.Issue("ann")
	require.NoError(t, err)
	core, logs := observer.New(zap.InfoLevel)
	pd := shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config, o.Scheduler.Security = config.NewTestConfig(), member
		o.Config.Security.CAPath, o.Config.Security.CertPath, o.Config.Security.KeyPath = member.CA, member.Cert, member.Key
		o.Logger = func(string) *zap.Logger { return zap.New(core) }
	}).PD()
	asAnn := func(line string) string {
		out, _ := runWith("", append([]string{"--pd", pd, "--cacert", ann.CA, "--cert", ann.Cert, "--key", ann.Key},
			strings.Fields(line)...)...)
		return out
	}

	t.Run("--key is the certificate's key", func(t *testing.T) {
		require.Contains(t, asAnn("region"), "(first)")
		require.Contains(t, asAnn("region --at hello"), "epoch")
		require.Contains(t, asAnn("placement get --key hello"), "pd/default")
	})
	t.Run("health and log announce the end", func(t *testing.T) {
		require.Regexp(t, "certificates? expires? soon", asAnn("health"))
		require.NotZero(t, logs.FilterMessageSnippet("a certificate of this process expires").Len())
	})
	t.Run("the log says who has changed what", func(t *testing.T) {
		for _, change := range [][3]string{
			{"keyspace create shop", "a keyspace is created", "shop"},
			{"keyspace disable shop", "the state of a keyspace is set", "DISABLED"},
			{"access grant ann admin", "a right is granted", "admin"},
			{"access audit", "the mode of grants is set", "audit"},
			{"access revoke ann", "grants are revoked", "ann"},
		} {
			out := asAnn(change[0])
			lines := logs.FilterMessage(change[1]).All()
			require.Len(t, lines, 1, out)
			fields := lines[0].ContextMap()
			require.Equal(t, "ann", fields["by"])
			delete(fields, "by")
			require.Contains(t, fmt.Sprint(fields), change[2])
		}
	})
	t.Run("a token ends with the key of its maker", func(t *testing.T) {
		bob, err := a.Issue("bob")
		require.NoError(t, err)
		asAnn("access token create ann --cert " + bob.Cert + " --key " + bob.Key)
		require.Contains(t, asAnn("access token list"), "bob")
		require.Contains(t, asAnn("access revoke-cert --force -o json "+bob.Cert), "ended_tokens")
		require.Equal(t, "[]", strings.TrimSpace(asAnn("access token list -o json")))
	})
	t.Run("watch names a refused certificate first", func(t *testing.T) {
		other, err := authority.Open(t.TempDir())
		require.NoError(t, err)
		stranger, err := other.Issue("stranger")
		require.NoError(t, err)
		_, err = runWith("", "watch", "--pd", pd, "--cacert", stranger.CA, "--cert", stranger.Cert, "--key", stranger.Key)
		require.Regexp(t, "^no secure connection to the scheduler", err)
	})
}
