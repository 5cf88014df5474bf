package raftstore_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/feature"
)

// separator notes the level that the data names when the engine begins to separate values.
type separator struct {
	engine.Engine
	t     *testing.T
	level uint32
}

func (s *separator) SeparateValues() {
	var err error
	s.level, err = datadir.Directory{DataEngine: s.Engine}.Level()
	require.NoError(s.t, err)
}

// Values are separated only when the data names its level, so that no earlier build opens it.
// A store that starts again separates them again.
func TestValuesAreSeparatedAfterTheUpgrade(t *testing.T) {
	open := newDisk().open(t)
	batch := open.Data.NewBatch()
	batch.Put(engine.Local, keys.StoreIdent(), []byte{datadir.FormatVersion})
	require.NoError(t, batch.Commit(true))
	s := &separator{Engine: open.Data, t: t}
	open.Data = s
	raise := func(level uint32) {
		_, err := open.RunJob(machine.RaiseDataLevel{Level: level}, nil)
		require.NoError(t, err)
	}
	raise(feature.Latest)
	require.Equal(t, feature.Latest, s.level)
	s.level = 0
	raise(feature.Latest)
	require.Equal(t, feature.Latest, s.level, "after a restart")
}
