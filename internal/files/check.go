package files

import (
	"os"

	"github.com/pingcap/errors"
)

// ErrNotChecked is within the result of a check that has found no fault, but has omitted a part. The text of
// that result names the part.
var ErrNotChecked = errors.NewNoStackError("not checked")

// IsStream reports whether a path names a pipe or a device, such as /dev/stdin. A second read of it would
// wait, or return other bytes.
func IsStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}
