package spool

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

func TestARunningSpoolChecksItsKeys(t *testing.T) {
	o := Options{Dir: t.TempDir(), Encryption: testkeys.Config(t, "a", "")}
	var err error
	o.keys, err = o.unlock(t.Context())
	require.NoError(t, err)
	_, err = o.keys.Update(time.Now())
	require.NoError(t, err)
	s := &Spool{opts: o}
	require.NoError(t, s.CheckKeys(t.Context(), o))
	require.ErrorContains(t, s.CheckKeys(t.Context(), Options{}), "needs the master key")
	require.NoError(t, os.Remove(filepath.Join(o.Dir, keysFile)))
	require.ErrorContains(t, s.CheckKeys(t.Context(), o), "data keys are missing")
}
