package meta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// If etcd changed the help of a counter, the codec would count into one that is not registered.
func TestTheCodecHasEtcdsCounters(t *testing.T) {
	a, b := newClientCodec(), newClientCodec()
	require.Same(t, a.sent, b.sent)
	require.Same(t, a.received, b.received)
}
