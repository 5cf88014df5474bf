package files

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPins(t *testing.T) {
	for name, change := range map[string]func(dir string) error{
		"deleted":  os.RemoveAll,
		"moved":    func(dir string) error { return os.Rename(dir, dir+".old") },
		"replaced": func(dir string) error { return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755)) },
	} {
		dir := filepath.Join(t.TempDir(), "data")
		require.NoError(t, os.Mkdir(dir, 0o755))
		p, err := Pin(filepath.Dir(dir), dir)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
		require.NoError(t, p.Check())
		ended, end := context.WithCancel(t.Context())
		end()
		require.NoError(t, p.Watch(ended))

		require.NoError(t, change(dir))
		err = p.Watch(t.Context())
		require.ErrorIs(t, err, ErrGone, name)
		require.ErrorContains(t, err, dir+": ")
		p.Close()
	}
}
