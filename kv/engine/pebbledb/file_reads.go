package pebbledb

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FileReads observes the reads that miss the cache of table blocks, and so may wait for the disk. Its methods
// run on the goroutine that reads, and must not block.
type FileReads interface {
	BeginRead(bytes int)
	EndRead(bytes int)
}

// reportedFile is a file whose reads are reported.
type reportedFile struct {
	vfs.File
	to    FileReads
	total *readTotals
}

// readTotals has the number and the time.Duration of the reported reads.
type readTotals struct{ count, time atomic.Int64 }

func (t *readTotals) add(began time.Time) {
	t.count.Add(1)
	t.time.Add(int64(time.Since(began)))
}

func (f reportedFile) ReadAt(p []byte, at int64) (int, error) {
	defer f.total.add(time.Now())
	f.to.BeginRead(len(p))
	defer f.to.EndRead(len(p))
	return f.File.ReadAt(p, at)
}

// reportedWaits is the context of iterators. If two iterators need the same block, only one reads the file.
// The other one waits for that read or for Done, so a call of Done shows this wait.
type reportedWaits struct {
	context.Context
	to FileReads
}

func (c reportedWaits) Done() <-chan struct{} {
	c.to.BeginRead(0)
	c.to.EndRead(0)
	return nil
}

// iteratorContext returns the context of iterators.
func (o *Options) iteratorContext() context.Context {
	if o.FileReads == nil {
		return context.Background()
	}
	return reportedWaits{context.Background(), o.FileReads}
}
