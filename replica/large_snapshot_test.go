//go:build e2e

package replica_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// noise is a state machine without memory, whose snapshot has as many random bytes as its last command says.
type noise struct {
	size int64
	// sum is the checksum of the last snapshot that was written or restored.
	sum uint32
}

func (n *noise) Apply(e replica.Entry) []byte {
	n.size = int64(binary.BigEndian.Uint64(e.Command))
	return nil
}

func writeNoise(w io.Writer, size int64) error {
	_, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), size)
	return err
}

func (n *noise) Snapshot() (func(io.Writer) error, error) {
	size := n.size
	return func(w io.Writer) error { return writeNoise(w, size) }, nil
}

func (n *noise) Restore(r io.Reader) (err error) {
	sum := crc32.NewIEEE()
	n.size, err = io.Copy(sum, r)
	n.sum = sum.Sum32()
	return err
}

// runNoise is a host in a child process. args are its directory, its address, and the address of the founder.
// It prints its state when it has the snapshot, and its peak memory when its input ends.
func runNoise(t *testing.T, args []string, bytes int64) {
	m, ctx := new(noise), t.Context()
	c := replica.Config{Dir: args[0], Addr: args[1], New: func(uint64) replica.StateMachine { return m }}
	c.SnapshotBytes = 1
	if os.Getenv(storesVariable) != "" {
		useStores(t, &c)
	}
	h, err := replica.Start(c)
	require.NoError(t, err)
	g := h.Group(1)
	if args[1] == args[2] {
		_, err = h.Found(ctx, 1)
		require.NoError(t, err)
		_, err = g.Apply(ctx, binary.BigEndian.AppendUint64(nil, uint64(bytes)))
		require.NoError(t, err)
		until(t, ctx, "the snapshot is written", func() bool { return g.Status().Snapshot > 0 })
	} else {
		require.NoError(t, g.Join(ctx, args[2]))
	}
	_, err = g.Read(ctx, replica.Linearizable, func() { fmt.Println(m.size, m.sum) })
	require.NoError(t, err)
	_, _ = io.Copy(io.Discard, os.Stdin)
	status, err := os.ReadFile("/proc/self/status")
	require.NoError(t, err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	fmt.Println(strings.Fields(peak)[0])
	require.NoError(t, h.Close())
}

// Neither the sender nor the receiver of a snapshot keeps it in memory.
func TestNewMemberReceivesALargeSnapshot(t *testing.T) {
	bytes := size.Pick[int64](16<<20, 1<<30)
	if args := strings.Fields(os.Getenv(hostVariable)); len(args) > 0 {
		runNoise(t, args, bytes)
		return
	}
	sum := crc32.NewIEEE()
	require.NoError(t, writeNoise(sum, bytes))
	stores := []string{storesVariable + "=1"}
	for name, founderEnv := range map[string][]string{"from files": stores, "from the default stores": nil} {
		t.Run(name, func(t *testing.T) {
			dir, addrs := t.TempDir(), addresses(t, 2)
			start := func(addr string, env []string) *process {
				return startChild(t, "TestNewMemberReceivesALargeSnapshot", []string{filepath.Join(dir, addr), addr, addrs[0]}, env)
			}
			founder := start(addrs[0], founderEnv)
			require.Equal(t, fmt.Sprint(bytes, 0), <-founder.lines)
			member := start(addrs[1], stores)
			require.Equal(t, fmt.Sprint(bytes, sum.Sum32()), <-member.lines)
			for _, p := range []*process{member, founder} {
				require.NoError(t, p.stdin.Close())
				var peak int
				_, err := fmt.Sscan(<-p.lines, &peak)
				require.NoError(t, err)
				t.Logf("peak memory: %d MiB", peak>>10)
				require.Less(t, peak>>10, 256)
			}
		})
	}
}
