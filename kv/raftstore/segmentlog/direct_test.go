package segmentlog

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// A segment on a real disk has what was written, however the writes meet pages and pieces. Reads between the
// writes fill the kernel's cache, which must not keep old content.
func TestSegmentFileHasWhatWasWritten(t *testing.T) {
	name := filepath.Join(t.TempDir(), "1"+suffix)
	f, err := OS{}.Open(name)
	require.NoError(t, err)
	source := rand.NewChaCha8([32]byte{})
	rng, want, end := rand.New(source), make([]byte, 0, 16<<20), 0
	var space []byte
	for i := range 120 {
		switch i % 40 {
		case 13: // the last page is not known any more
			require.NoError(t, f.Close())
			f, err = OS{}.Open(name)
			require.NoError(t, err)
		case 39: // the segment is used again
			end = 0
		}
		n := []int{1 + rng.IntN(100), 1 + rng.IntN(3*pageSize), pageSize - end%pageSize}[rng.IntN(3)]
		if i%20 == 7 {
			n += 2 * directPiece
		}
		batch := make([]byte, n)
		_, _ = source.Read(batch)
		batch = pad(batch, int64(end))
		if direct, ok := f.(*directFile); ok && i%3 == 1 { // as encryption does
			batch = append(direct.place(&space, int64(end), n), batch...)
			require.Same(t, &space[end%pageSize], &batch[0])
		}
		written, err := f.WriteAt(batch, int64(end))
		require.NoError(t, err)
		require.Equal(t, len(batch), written)
		want = want[:max(len(want), end+len(batch))]
		copy(want[end:], batch)
		end += n

		got := make([]byte, len(want))
		_, err = f.ReadAt(got, 0)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got), "write %d", i)
	}
	require.NoError(t, f.Sync())
	require.NoError(t, f.Close())
}
