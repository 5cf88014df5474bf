package daemon

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/shoal-kv/shoal/internal/files"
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

// ReportCheck ends --config-check with the result for the data directory and its keys. It names what the
// check has omitted.
func ReportCheck(out, warnings io.Writer, result error) error {
	switch {
	case errors.Is(result, fs.ErrPermission):
		fmt.Fprintln(warnings, "the data directory is not checked, nor any master key. A start as this user would fail; "+
			"if the service has another user, repeat this as that one:", result)
	case errors.Is(result, files.ErrNotChecked):
		fmt.Fprintln(warnings, result)
	case result != nil:
		return result
	}
	_, err := io.WriteString(out, "config check successful\n")
	return err
}
