// Package recordtest (internal) is the property test of all formats that follow the rule of package
// internal/files/records.
package recordtest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// File is an intact file whose records were all synced, and its reader.
type File struct {
	Content []byte
	// Ends are the offsets behind the records.
	Ends []int
	// Salvages is true if the reader continues behind damage.
	Salvages bool
	// Open reads the file with another content, as after a crash.
	Open func(content []byte) Outcome
}

// Outcome is what a reader has made of a file.
type Outcome struct {
	// Read are the positions in Ends of the records that it has returned.
	Read []int
	// Damage is true if it has reported damage, and Cut if it has reported a torn tail.
	Damage, Cut bool
}

// Check flips a bit, cuts the file, and fills parts of it with zeros, at every offset. The reader must report
// damage if an intact record follows a changed one, and otherwise return all records before the change.
func Check(t *testing.T, f File) {
	t.Helper()
	size := len(f.Content)
	zeroed := func(from, to int) []byte {
		return slices.Concat(f.Content[:from], make([]byte, to-from), f.Content[min(to, size):])
	}
	f.check(t, "no change", f.Content)
	f.check(t, "zeros behind the end", zeroed(size, size+600))
	for at := range size {
		flipped := bytes.Clone(f.Content)
		flipped[at] ^= 1 << (at % 8)
		f.check(t, fmt.Sprintf("a flipped bit at %d", at), flipped)
		f.check(t, fmt.Sprintf("a cut at %d", at), f.Content[:at])
		f.check(t, fmt.Sprintf("40 zeros at %d", at), zeroed(at, at+40))
		f.check(t, fmt.Sprintf("zeros from %d on", at), zeroed(at, size))
	}
}

func (f File) check(t *testing.T, change string, content []byte) {
	t.Helper()
	var intact []int
	begin, tail := 0, 0 // tail is the offset behind the last intact record
	for i, end := range f.Ends {
		if end <= len(content) && bytes.Equal(content[begin:end], f.Content[begin:end]) {
			intact, tail = append(intact, i), end
		}
		begin = end
	}
	damaged := len(intact) > 0 && intact[len(intact)-1] >= len(intact)

	got := f.Open(content)
	require.Equal(t, damaged, got.Damage, "%s: whether damage is reported", change)
	if damaged && !f.Salvages {
		for i, read := range got.Read {
			require.True(t, read == i && intact[i] == i, "%s: record %d is at or behind the damage", change, read)
		}
		return
	}
	require.Equal(t, intact, got.Read, "%s: the records that are read", change)
	switch rest := content[tail:]; {
	case len(rest) == 0:
		require.False(t, got.Cut, "%s: nothing is cut", change)
	case len(bytes.Trim(rest, "\x00")) > 0:
		require.True(t, got.Cut, "%s: the cut must be reported", change)
	}
}
