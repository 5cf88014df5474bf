package pebbledb

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// ownFile matches the names that pebble gives to its files.
var ownFile = regexp.MustCompile(`^(\d{6,}\.(log|sst|blob)|(MANIFEST|OPTIONS)-\d+|marker\..+|.+\.dbtmp|CURRENT|LOCK)$`)

// Destroy deletes the closed engine in a directory of the operating system, if there is one. It deletes no
// other files, and the directory itself only if that is then empty, and neither a mount point nor a link.
func Destroy(dir string) error {
	entries, err := os.ReadDir(dir)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	var own []string
	for _, e := range entries {
		switch name := e.Name(); {
		case strings.HasPrefix(name, "marker.manifest."):
			own = slices.Insert(own, 0, name) // first, so that a part of the engine never passes for the whole
		case ownFile.MatchString(name), name == syncedName, name == spareName, name == damagedName:
			own = append(own, name)
		case name == "ingest", name == "import":
			_ = os.Remove(filepath.Join(dir, name)) // fails unless it is empty
		}
	}
	for _, name := range own {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if info, err := os.Lstat(dir); err == nil && info.IsDir() {
		_ = os.Remove(dir) // fails for a mount point, and with other files
	}
	return nil
}
