package daemon

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/shoal-kv/shoal/log"
)

// CheckLog is the part of --config-check that concerns the log file. A missing permission is only a warning,
// because the service may run as another user than the check.
func CheckLog(warnings io.Writer, c log.Config) error {
	err := c.CheckFile()
	if errors.Is(err, fs.ErrPermission) {
		_, err = fmt.Fprintln(warnings, "this user cannot write the log file:", err)
	}
	return err
}
