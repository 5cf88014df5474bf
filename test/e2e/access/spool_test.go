//go:build e2e

package access

import (
	"context"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/spool"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// The right write in a keyspace is all that a spool needs. Without it, the spool keeps nothing.
func TestASpoolNeedsOnlyWrite(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 1, Stores: 1, StoreFlags: quickHeartbeats(t)})
	for _, command := range []string{
		"keyspace create shop", "keyspace create bank", "access grant root admin",
		"access grant shop write --keyspace shop", "access audit",
	} {
		c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
	}
	require.Eventually(t, func() bool { return c.Command("ctl", "access", "enforce").Run() == nil }, testTimeout,
		100*time.Millisecond)
	dir := t.TempDir()
	offline, err := spool.Open(spool.Options{
		Dir: dir, Keyspace: "shop",
		Connect: func(context.Context) (*txnkv.Client, error) { return nil, io.ErrClosedPipe },
	})
	require.NoError(t, err)
	_, err = offline.Write(t.Context(), spool.Any, []spool.Row{{Key: []byte("k"), Value: []byte("kept")}})
	require.NoError(t, err)
	offline.Close()

	// shows starts a spool, and waits until a command prints a text.
	shows := func(keyspace, dir, want string, command ...string) {
		addr := process.FreeAddresses(t, 1)[0]
		process.Start(t, filepath.Join(dir, "log"), c.bin, "spool", "--addr", addr, "--pd", c.PD(), "--data-dir", dir,
			"--keyspace", keyspace, "--cacert", c.shop.CA, "--cert", c.shop.Cert, "--key", c.shop.Key)
		require.Eventually(t, func() bool {
			cmd := exec.Command(c.bin, append(append([]string{"spool"}, command...), "--addr", addr)...)
			cmd.Stdin = strings.NewReader("key,value\nk,v\n")
			out, _ := cmd.CombinedOutput()
			return strings.Contains(string(out), want)
		}, testTimeout, 200*time.Millisecond, want)
	}
	shows("shop", dir, `"handed_over": 1`, "status", "-o", "json")
	shows("bank", t.TempDir(), "Nothing was written or kept", "write", "-", "--format", "csv", "--consistency", "any")
}
