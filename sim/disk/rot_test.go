package disk

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/sim/world"
)

func TestNoValueRotsWhileSyncsFail(t *testing.T) {
	for name, end := range map[string]func(*Disk){
		"until the fault ends": func(d *Disk) { d.Fail("state-sync", nil) },
		"until a crash":        (*Disk).Crash,
	} {
		t.Run(name, func(t *testing.T) {
			d, key := New(world.New(1, new(world.Trace)), "store"), []byte("k")
			d.Spoilt = new(Rot)
			b := d.State.NewBatch()
			b.Put(engine.Default, key, []byte("v...."))
			require.NoError(t, b.Commit(true))

			d.Fail("state-sync", ErrIO)
			require.False(t, d.Rot(key))
			require.False(t, d.State.Failed(), "nothing was written, so no change can survive a crash")
			end(d)
			require.True(t, d.Rot(key))
		})
	}
}
