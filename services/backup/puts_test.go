package backup

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The size of a part decides how long its commit may take.
func TestAPartOfABatchKnowsItsSize(t *testing.T) {
	b, written := new(batch), 0
	b.add(Row{Key: []byte("key"), Value: make([]byte, 100)})
	require.NoError(t, b.inHalves(func(part *batch) error {
		written += part.bytes
		return nil
	}))
	require.Equal(t, 103, written)
}
