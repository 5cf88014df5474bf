package bench

import (
	"bytes"
	"compress/flate"
	"testing"

	"github.com/stretchr/testify/require"
)

// Values that compress each other would need less disk and cache than real data of this size.
func TestHalfOfAValueCompresses(t *testing.T) {
	for _, size := range []int{128, 1 << 10, 16 << 10, 4 << 20} {
		var compressed bytes.Buffer
		w, err := flate.NewWriter(&compressed, flate.DefaultCompression)
		require.NoError(t, err)
		all := 0
		for key := 0; all < 32<<10; key++ {
			value := make([]byte, size)
			stamp(value, key, 1)
			_, err := w.Write(value)
			require.NoError(t, err)
			all += size
		}
		require.NoError(t, w.Close())
		require.InDelta(t, 0.5, float64(compressed.Len())/float64(all), 0.1, "%d bytes", size)
	}
}
