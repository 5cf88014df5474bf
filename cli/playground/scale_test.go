package playground

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// command runs a command in the same way as a process of its own.
func command(t *testing.T, args ...string) (string, error) {
	t.Helper()
	cmd := Command()
	var out bytes.Buffer
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(args)
	cmd.SilenceUsage = true
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// The playground owns the processes that it starts for other processes: they end with it, and it does not
// report the end of those that it stops.
func TestProcessesGrowAndShrink(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	dir := filepath.Join(t.TempDir(), "cluster")
	r := start(t, "good", func(o *Options) { o.DataDir = dir })
	r.up()
	ctx := context.Background()
	remote, err := findRemote(ctx, "")
	require.NoError(t, err)
	var added parts
	require.NoError(t, remote.ask(ctx, http.MethodPost, "/stores?count=2", &added))
	require.Equal(t, []string{"store-3", "store-4"}, []string{added.Parts[0].Name, added.Parts[1].Name})
	commands, err := os.ReadFile(filepath.Join(dir, commandsFile))
	require.NoError(t, err)
	require.Contains(t, string(commands), "# store-4\n")
	require.NoError(t, remote.ask(ctx, http.MethodDelete, "/stores/store-3", nil))
	require.NoDirExists(t, filepath.Join(dir, "store-3"))
	require.ErrorContains(t, remote.ask(ctx, http.MethodDelete, "/stores/store-3", nil), "there is no store store-3 here")
	require.ErrorContains(t, remote.ask(ctx, http.MethodDelete, "/stores/scheduler", nil),
		"there is no store scheduler here")
	require.ErrorContains(t, remote.ask(ctx, http.MethodPost, "/stores?count=99", nil),
		"there are 3 stores, and a playground has at most 20")
	// A store that was stopped before it began has no data.
	require.Eventually(t, func() bool { _, err := os.Stat(filepath.Join(dir, "store-4")); return err == nil }, time.Minute,
		5*time.Millisecond)
	other, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", storePort+r.offset+2))
	require.NoError(t, err)
	require.NoError(t, remote.ask(ctx, http.MethodPost, "/stores?count=1", &added))
	require.Equal(t, "store-5", added.Parts[0].Name, "another program has the port of store-3")
	require.NoError(t, other.Close())
	r.stop()
	require.NotContains(t, r.out.String(), "died")

	r = start(t, "good", func(o *Options) { o.DataDir = dir })
	r.waitFor("store-4 has data in .*, so it is started, too")
	r.waitFor(`store-4 +│`)
	r.stop()
}

// With two playgrounds, the command or SHOAL_PD must name one.
func TestTheDefaultAddressChoosesAmongPlaygrounds(t *testing.T) {
	at := func(pd string) *remote { return &remote{parts: parts{PD: pd}} }
	usual, other := at("127.0.0.1:2379"), at("127.0.0.1:2479")
	require.Same(t, usual, named([]*remote{other, usual}, ""))
	require.Same(t, other, named([]*remote{other, usual}, "127.0.0.1:2479"))
	require.Nil(t, named([]*remote{other, at("127.0.0.1:2579")}, ""))
}

func TestTwoPlaygrounds(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("SHOAL_PD", "")
	a := start(t, "good", nil)
	a.up()
	b := start(t, "good", nil)
	b.up()
	_, err := command(t, "display")
	require.ErrorContains(t, err, "several playgrounds run; say which with --at")
	t.Setenv("SHOAL_PD", fmt.Sprintf("10.0.0.1:2379,127.0.0.1:%d", clientPort+a.offset))
	out, err := command(t, "display")
	require.NoError(t, err)
	require.Contains(t, out, fmt.Sprintf("127.0.0.1:%d", storePort+a.offset))
	out, err = command(t, "display", "--at", fmt.Sprintf("127.0.0.1:%d", clientPort+b.offset))
	require.NoError(t, err)
	require.Contains(t, out, fmt.Sprintf("127.0.0.1:%d", storePort+b.offset))
	require.Equal(t, 3, strings.Count(out, "running"))
	b.stop()
	_, err = command(t, "display")
	require.NoError(t, err)
	a.stop()
}
