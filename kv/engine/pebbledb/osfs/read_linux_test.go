//go:build (amd64 || arm64) && !race

package osfs

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const fileSize = 10_000

// open returns a file with random content. At most limit of its reads may hold a processor.
func open(t *testing.T, limit int64) (_ *file, content []byte) {
	content = make([]byte, fileSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	path := filepath.Join(t.TempDir(), "table")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	f, err := (&fileSystem{FS: vfs.Default, limit: func() int64 { return limit }}).Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f.(*file), content
}

// slowFile blocks its reads until the test closes end.
type slowFile struct {
	vfs.File
	begun, end chan struct{}
}

func (f slowFile) ReadAt(p []byte, at int64) (int, error) {
	f.begun <- struct{}{}
	<-f.end
	return f.File.ReadAt(p, at)
}

func TestAReadBeyondTheLimitHoldsNoProcessor(t *testing.T) {
	const limit = 2
	f, content := open(t, limit)
	ordinary := slowFile{f.File, make(chan struct{}, limit+1), make(chan struct{})}
	f.File = ordinary
	read := func() {
		p := make([]byte, 100)
		_, err := f.ReadAt(p, 7)
		assert.NoError(t, err)
		assert.Equal(t, content[7:107], p)
	}
	var reads sync.WaitGroup
	for range limit {
		reads.Go(read)
		<-ordinary.begun
	}
	ended := make(chan struct{})
	reads.Go(func() { read(); close(ended) })
	select {
	case <-ended:
	case <-ordinary.begun:
		t.Error("a further read holds a processor")
	}
	close(ordinary.end)
	reads.Wait()
	require.Zero(t, f.fs.reads)
}

// The collections scan the stacks of goroutines that are in the system call.
func TestAReadWithoutAProcessorHasTheOrdinaryResult(t *testing.T) {
	f, _ := open(t, 0)
	same := func(size int, at int64) {
		want, got := make([]byte, size), make([]byte, size)
		wantN, wantErr := f.File.ReadAt(want, at)
		n, err := f.ReadAt(got, at)
		assert.Equal(t, wantErr, err)
		assert.Equal(t, want[:wantN], got[:n])
	}
	var readers sync.WaitGroup
	for seed := range uint64(8) {
		readers.Go(func() {
			rng := rand.New(rand.NewPCG(seed, 0))
			for i := range 500 {
				same(rng.IntN(fileSize), rng.Int64N(fileSize+1000)-500)
				if i%100 == 0 {
					runtime.GC()
				}
			}
		})
	}
	readers.Wait()
	same(0, fileSize+1)
	require.NoError(t, f.Close())
	same(1, 0)
	require.Zero(t, f.fs.reads)
}
