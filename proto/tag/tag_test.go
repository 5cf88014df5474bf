package tag

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
)

func TestClean(t *testing.T) {
	for text, want := range map[string]string{
		"checkout größe":              "checkout größe",
		"a\nb\x1b[2J\xff\u202e":       "a\ufffdb\ufffd[2J\ufffd\ufffd",
		"a" + strings.Repeat("ö", 40): "a" + strings.Repeat("ö", 31),
	} {
		require.Equal(t, want, string(Clean(text)))
	}
}

// FuzzTag checks that a store accepts exactly the tags that Clean leaves unchanged.
func FuzzTag(f *testing.F) {
	for _, text := range []string{"", "checkout", "\n\x20digest", "\xff", strings.Repeat("ö", 40)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		of := func(sent []byte) string { return string(Of(&kvrpcpb.Context{ResourceGroupTag: sent})) }
		clean := Clean(text)
		require.Equal(t, string(clean), of(clean))
		if string(clean) != text {
			require.Empty(t, of([]byte(text)))
		}
	})
}

func TestRareTagsDoNotDisplaceAFrequentOne(t *testing.T) {
	var f Frequent
	for i := range 1000 {
		f.Add(Once(fmt.Append(nil, i)))
		if i > 300 {
			f.Add(Once([]byte("checkout")))
		}
		f.Add(Once(nil))
	}
	require.Len(t, f, maxFrequent)
	require.Equal(t, "checkout", f.Tags()[0])
}
