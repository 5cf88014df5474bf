package snapfile

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// offer sends a snapshot with a value of this size. estimate is the size that its sender announces.
func offer(t *testing.T, m *Manager, size int, estimate uint64, needed bool) error {
	r, value := testRegion("b", "y"), make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	about, err := (&raft_serverpb.RaftSnapshotData{Region: r, FileSize: estimate}).Marshal()
	require.NoError(t, err)
	file, err := m.Receive(testKey)
	if err != nil {
		return err
	}
	defer file.Abort()
	if err := file.Expect(&eraftpb.Snapshot{Data: about}, needed); err != nil {
		return err
	}
	if _, err := file.Write(build(t, r, content{engine.Default: {{"b", string(value)}}})); err != nil {
		return err
	}
	_, err = file.Commit()
	return err
}

// A store without room for data receives the snapshots that free space, and those that a quorum needs.
func TestUrgentSnapshots(t *testing.T) {
	const kib = 1 << 10
	for name, c := range map[string]struct {
		size                   int
		estimate, stored, room uint64
		needed                 bool
		want                   error
	}{
		"an empty region":              {room: 64 * kib},
		"smaller than the stored data": {size: 200 * kib, estimate: 200 * kib, stored: 300 * kib, room: 250 * kib},
		"larger than the stored data": {
			size: 200 * kib, estimate: 200 * kib, stored: 100 * kib, room: 250 * kib, want: ErrNoSpace,
		},
		"larger than announced": {size: 200 * kib, stored: 100 * kib, room: 250 * kib, want: ErrNoSpace},
		"needed for a quorum":   {size: 200 * kib, estimate: 200 * kib, room: 250 * kib, needed: true},
		"larger than the disk has room for": {
			size: 200 * kib, estimate: 200 * kib, stored: 300 * kib, room: 150 * kib, needed: true, want: ErrNoSpace,
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newManager(t, memDir())
			m.SizeBy(func(*metapb.Region) (uint64, error) { return c.stored, nil })
			m.SetRoom(0)
			m.SetUrgentRoom(c.room)
			require.ErrorIs(t, offer(t, m, c.size, c.estimate, c.needed), c.want)
		})
	}
}

// fullStager is an engine on a disk without free space.
type fullStager struct{}

func (fullStager) Stage(map[engine.CF]engine.Range) (engine.Staged, error) {
	return nil, syscall.ENOSPC
}

// If only the placeholder is left of the disk, the store gives it up for an urgent snapshot, and for no
// other.
func TestUrgentSnapshotMakesRoom(t *testing.T) {
	m, made := newManager(t, memDir()), 0
	m.StageIn(fullStager{})
	m.MakeRoomBy(func() bool { made++; return true })
	require.ErrorIs(t, offer(t, m, 200<<10, 200<<10, false), syscall.ENOSPC)
	require.Zero(t, made)
	require.ErrorIs(t, offer(t, m, 0, 0, false), syscall.ENOSPC)
	require.Equal(t, 1, made)
}
