package files

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// Text returns the same bytes for reads of any size.
func FuzzText(f *testing.F) {
	for _, in := range []string{
		"a", "\xef\xbb\xbfa", "\xff\xfea\x00", "\xfe\xff\x00a\xd8\x3d\xde\x00", "{\x00}\x00",
		"\xff\xfe\x00\xd8",
	} {
		f.Add(in)
	}
	f.Fuzz(func(t *testing.T, in string) {
		all, err := io.ReadAll(Text(strings.NewReader(in)))
		slow, slowErr := io.ReadAll(Text(iotest.OneByteReader(strings.NewReader(in))))
		require.Equal(t, string(all), string(slow))
		require.Equal(t, err == nil, slowErr == nil)
	})
}
