package encryption

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/files"
)

func TestARecheckRunsNoCommand(t *testing.T) {
	program, err := os.Executable()
	require.NoError(t, err)
	with := func(command ...string) Config {
		return Config{Method: "aes256-ctr", MasterKey: KeySource{Type: "command", Command: command}}
	}
	running := NewPolicy(with(program, "-fails"))
	read := &running.sources[master]
	read.once.Do(func() { read.key = &masterKey{bytes.Repeat([]byte{1}, masterLength), "01"} })
	var saved []byte
	keys, err := running.Unlock(t.Context(), nil, "KEYS", func(b []byte) error { saved = b; return nil })
	require.NoError(t, err)
	_, err = keys.Update(time.Now())
	require.NoError(t, err)
	unlock := func(p *Policy) error {
		_, err := p.Unlock(t.Context(), saved, "KEYS", nil)
		return err
	}
	require.ErrorIs(t, keys.Recheck(running.Config, unlock), files.ErrNotChecked)
	require.ErrorIs(t, keys.Recheck(with(program, "-another"), unlock), files.ErrNotChecked)
	require.ErrorContains(t, keys.Recheck(with(program+"-removed"), unlock), "master-key cannot be read")
	saved[len(saved)-20] ^= 1
	require.ErrorContains(t, keys.Recheck(running.Config, unlock), "is damaged")
}
