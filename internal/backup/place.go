package backup

import (
	"net/url"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// Directory returns the directory that a user names as the place of a backup: by a path, or by a URL
// local:///PATH, as for TiDB's BR. Any other URL is an error.
func Directory(place string) (string, error) {
	if !strings.HasPrefix(place, "local://") {
		if err := files.CheckPath(place); err != nil {
			return "", errors.Errorf("%v, or local:///PATH: copy a backup from and to an object store with its own tools", err)
		}
		return place, nil
	}
	u, err := url.Parse(place)
	if err != nil || u.Host != "" || u.User != nil || u.Path == "" || strings.ContainsAny(place, "?#") {
		return "", errors.New("a URL local:///PATH has three slashes and an absolute path, and no parameters")
	}
	return u.Path, nil
}
