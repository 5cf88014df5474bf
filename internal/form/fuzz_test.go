package form

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// If Parse accepts a word, it reads the same bytes from the word that Encode writes for them.
func FuzzParse(f *testing.F) {
	for _, word := range []string{`a\x00\n`, "ä", "00ff", "YQ==", `\u00e4\"\\`, "\\", "\xff"} {
		for i := range Names {
			f.Add(uint8(i), word)
		}
	}
	f.Fuzz(func(t *testing.T, which uint8, word string) {
		form := Form(Names[int(which)%len(Names)])
		b, err := form.Parse(word)
		if err != nil || form == Text {
			return
		}
		again, err := form.Encode(b)
		require.NoError(t, err)
		same, err := form.Parse(again)
		require.NoError(t, err)
		require.Equal(t, string(b), string(same))
	})
}
