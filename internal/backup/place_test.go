package backup

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDirectory(t *testing.T) {
	for place, want := range map[string]string{"a/b": "a/b", "local:///a/b%20c": "/a/b c", "./s3://x": "./s3://x"} {
		dir, err := Directory(place)
		require.NoError(t, err)
		require.Equal(t, want, dir)
	}
	for _, place := range []string{"s3://bucket/x", "file:///a", "local://a/b", "local://", "local:///a?x=1", "local:///%"} {
		_, err := Directory(place)
		require.ErrorContains(t, err, "local:///PATH", place)
	}
}
