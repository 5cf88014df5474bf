package files

import (
	"cmp"
	"io"
	"math"
	"os"
)

// Rewrite makes the bytes of a file from an offset on durable, by writing them again before it syncs.
//
// A sync alone is not enough for bytes that an earlier process wrote. If the disk failed to write them, Linux
// keeps them in the page cache and marks them clean. Reads then return them and syncs succeed, until the next
// boot.
func Rewrite(name string, from int64) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if _, err = io.Copy(io.NewOffsetWriter(f, from), io.NewSectionReader(f, from, math.MaxInt64-from)); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}
