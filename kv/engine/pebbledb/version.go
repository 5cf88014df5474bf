package pebbledb

import "sync"

// A version is pebble's list of the tables and blob files at one moment. Pebble clears a version as soon as
// no iterator uses it, even while another goroutine reads it. A used block of a blob file would then seem
// unused, and a damaged file would seem to hold no data.

// versionGate keeps holdVersion from opening an iterator of a closed engine, where pebble panics. Compactions
// still read files, and report their damage, while pebble closes.
type versionGate struct {
	mu   sync.RWMutex
	shut bool
}

// close waits until no version is held. It must return before pebble is closed, because pebble waits for
// compactions that may be passing the gate.
func (g *versionGate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = true
}

// holdVersion returns the current version, which stays intact until release is called; release is nil if the
// engine is being closed. current is pebble's DebugCurrentVersion, and V a type that pebble does not export.
//
// It may run inside one of pebble's reads: these hold no lock of pebble, and the iterator reads no file. It
// must not be called again before release.
func holdVersion[V comparable](d *DB, current func() V) (version V, release func()) {
	d.versions.mu.RLock()
	for !d.versions.shut {
		// An iterator holds the version that is current both before and after it is opened.
		version = current()
		holder, err := d.pdb.NewIter(nil)
		must(err)
		if current() == version {
			return version, func() {
				_ = holder.Close() // it has read nothing
				d.versions.mu.RUnlock()
			}
		}
		_ = holder.Close()
	}
	d.versions.mu.RUnlock()
	return version, nil
}
