package records

import (
	"bytes"
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var anyFrames = Frames(func([]byte, int64, int64) bool { return true })

func frame(payload string) []byte {
	return AppendFrame(nil, func(b []byte) []byte { return append(b, payload...) })
}

// The search finds a record at each position relative to its windows.
func TestSearchCrossesWindows(t *testing.T) {
	record := frame("a payload that is longer than a head")
	for _, filler := range []byte{0, 0xff} {
		for bad := int64(window - 26); bad < window+4; bad++ {
			file := slices.Concat(bytes.Repeat([]byte{filler}, int(bad)), record)
			found, err := anyFrames.Next(bytes.NewReader(file), 0, int64(len(file)))
			require.NoError(t, err)
			require.Equal(t, Found{Record: record, At: bad, Damaged: bad}, found)
		}
	}
}

// unreadable is a file that cannot be read from an offset on.
type unreadable struct {
	io.ReaderAt
	from int64
}

func (u unreadable) ReadAt(b []byte, at int64) (int, error) {
	if at+int64(len(b)) > u.from {
		return 0, syscall.EIO
	}
	return u.ReaderAt.ReadAt(b, at)
}

func TestAFailedReadIsNoTornTail(t *testing.T) {
	file := slices.Concat(make([]byte, 100), frame("payload"))
	for _, from := range []int64{0, 50, 110} {
		_, err := anyFrames.Next(unreadable{bytes.NewReader(file), from}, 0, int64(len(file)))
		require.ErrorIs(t, err, syscall.EIO)
	}
}

// Each byte of any file is part of a record, of damage, or of the torn tail.
func FuzzNext(f *testing.F) {
	f.Add(slices.Concat(frame("a"), []byte{1, 0, 0, 0}, frame("b"), make([]byte, 20)))
	f.Fuzz(func(t *testing.T, file []byte) {
		for at, size := int64(0), int64(len(file)); ; {
			found, err := anyFrames.Next(bytes.NewReader(file), at, size)
			require.NoError(t, err)
			if found.Record == nil {
				require.Equal(t, size, at+found.Torn)
				return
			}
			require.Equal(t, frame(string(Payload(found.Record))), file[at+found.Damaged:found.End()])
			at = found.End()
		}
	})
}
