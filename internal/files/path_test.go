package files

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestURLIsNoPath(t *testing.T) {
	for _, path := range []string{"", "a", "/a/b", "s3:/bucket", "./s3://bucket", "a:b", "C://data", "/x/s3://y"} {
		require.NoError(t, CheckPath(path), path)
	}
	require.EqualError(t, CheckPath("s3://bucket/x?secret-access-key=1"), "s3://… is a URL; it must be a path on this machine")
}
