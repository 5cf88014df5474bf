package tester

import (
	"math/rand/v2"
	"time"

	"github.com/shoal-kv/shoal/internal/vfs"
)

// lateDisk is a file system that answers some of its syncs late.
type lateDisk struct {
	vfs.OS
	longest time.Duration
}

func (d lateDisk) Open(name string) (vfs.File, error) {
	f, err := d.OS.Open(name)
	if err != nil {
		return nil, err
	}
	return lateFile{f, d.longest}, nil
}

type lateFile struct {
	vfs.File
	longest time.Duration
}

func (f lateFile) Sync() error {
	if rand.IntN(4) == 0 {
		time.Sleep(rand.N(f.longest))
	}
	return f.File.Sync()
}
