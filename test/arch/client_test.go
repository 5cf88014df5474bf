package arch

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A program that imports package shoal must not compile a server, nor get client-go's global state.
func TestPackageShoalLinksNoServerAndNoOtherClient(t *testing.T) {
	listed, err := List("../..", ".")
	require.NoError(t, err)
	var linked []string
	for _, p := range listed {
		linked = append(linked, p.ImportPath)
		require.NotRegexp(t, `^(github\.com/(tikv/(client-go|pd)|cockroachdb/pebble)|go\.etcd\.io/etcd/server)/`,
			p.ImportPath+"/")
	}
	require.Contains(t, linked, "google.golang.org/grpc", "the list has the indirect imports")
}
