package pebbledb

import "time"

// SetL0Patience replaces L0Patience.
func (d *DB) SetL0Patience(patience time.Duration) {
	d.damage.mu.Lock()
	defer d.damage.mu.Unlock()
	d.damage.patience = patience
}

// SeparateValuesFrom is SeparateValues for values of another size.
func (d *DB) SeparateValuesFrom(size int) { d.separated.Store(int64(size)) }

// EndCompactionPause ends the pause after a compaction that has found no space.
func (d *DB) EndCompactionPause() { d.disk.noRoomAt.Store(0) }

// UsualCompactions returns how many compactions pebble may run at the same time without a backlog.
func (d *DB) UsualCompactions() int {
	usual, _ := d.popts.CompactionConcurrencyRange()
	return usual
}
