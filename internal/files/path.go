package files

import (
	"regexp"

	"github.com/pingcap/errors"
)

// urlScheme matches the beginning of a URL. A single letter is a drive of Windows.
var urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]+://`)

// CheckPath returns an error if the name of a file or directory is a URL. The operating system would take
// s3://bucket/x for the relative path s3:/bucket/x. The error has only the scheme, because the rest of a URL
// may contain a secret.
func CheckPath(name string) error {
	if scheme := urlScheme.FindString(name); scheme != "" {
		return errors.Errorf("%s… is a URL; it must be a path on this machine", scheme)
	}
	return nil
}
