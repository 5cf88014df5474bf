package node

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
)

// engineFile names the engine that created the data directory. It is missing in directories of the first
// releases. Later releases could leave it empty when the power failed soon after the first start.
const engineFile = "ENGINE"

// keepEngine refuses to open a directory with an engine that did not create it. The other engine would find
// no data, and the store would start as a new one.
func keepEngine(dataDir, name string, logger *zap.Logger) error {
	path := filepath.Join(dataDir, engineFile)
	said, err := readEngine(path)
	if err != nil {
		return err
	}
	made := creator(dataDir, name, said)
	if made != said {
		if said != "" {
			logger.Warn("the file that names the engine is damaged and will be written again",
				zap.String("file", path), zap.String("content", said), zap.String("engine", made))
		}
		if err = files.MakeDir(dataDir, 0o700); err == nil {
			err = files.Write(path, []byte(made+"\n"), 0o600)
		}
		if err != nil {
			return errors.Annotate(err, "cannot write down the engine")
		}
	}
	return sameEngine(dataDir, name, made)
}

// readEngine returns the content of engineFile, "" if there is none.
func readEngine(path string) (string, error) {
	text, err := os.ReadFile(path)
	if err != nil && !os.IsNotExist(err) {
		return "", errors.Annotate(err, "cannot read which engine this is")
	}
	return strings.TrimSpace(string(text)), nil
}

// creator returns the name of the engine that created the data, or name if there is no data yet. said is the
// content of engineFile.
func creator(dataDir, name, said string) string {
	if said == name || said == config.EnginePebble || said == config.EngineBadger {
		return said
	}
	return cmp.Or(engineOfData(dataDir), name)
}

func sameEngine(dataDir, name, made string) error {
	if made == name {
		return nil
	}
	return errors.Errorf("storage.engine is %q, but the data in %s was made with %q: set storage.engine = %q. "+
		"To change the engine, start another store with a directory of its own, "+
		"and then take this one out with `shoal ctl store delete`",
		name, dataDir, made, made)
}

// engineOfData returns the name of the engine that created the data files, or an empty string if there are
// none.
func engineOfData(dataDir string) string {
	return cmp.Or(engineIn(filepath.Join(dataDir, stateDir)), engineIn(filepath.Join(dataDir, logDir)))
}

// engineIn is engineOfData for the directory of one engine.
func engineIn(dir string) string {
	entries, _ := os.ReadDir(dir) // the engine reports what cannot be read
	for _, e := range entries {
		switch name := e.Name(); {
		case strings.HasPrefix(name, "MANIFEST-"), strings.HasPrefix(name, "marker.manifest."):
			return config.EnginePebble
		case name == "MANIFEST", strings.HasSuffix(name, ".vlog"):
			return config.EngineBadger
		}
	}
	return ""
}
