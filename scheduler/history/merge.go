package history

import (
	"archive/tar"
	stderrors "errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/pingcap/errors"
)

// A new leader merges the files of the other schedulers into its history. The files travel as they are on
// disk: a follower has no data keys, and all terms of a cluster share theirs.

// Export writes the files as a tar archive. It needs no Sealer, and may run during a Save.
func (d Dir) Export(w io.Writer) error {
	entries, err := os.ReadDir(d.Path)
	if err != nil && !stderrors.Is(err, os.ErrNotExist) {
		return err
	}
	archive := tar.NewWriter(w)
	for _, e := range entries {
		if _, ok := parseName(e.Name()); !ok {
			continue
		}
		content, err := os.ReadFile(filepath.Join(d.Path, e.Name()))
		if err != nil {
			continue // it has just expired, or is damaged
		}
		if err := archive.WriteHeader(&tar.Header{Name: e.Name(), Mode: 0o600, Size: int64(len(content))}); err != nil {
			return err
		}
		if _, err := archive.Write(content); err != nil {
			return err
		}
	}
	return archive.Close()
}

// Import merges the result of another scheduler's Export. It returns the number of damaged files, which it
// has skipped. After an error, the import is incomplete, and may be repeated.
func (h *History) Import(r io.Reader, keys Sealer, now time.Time) (damaged int, _ error) {
	for archive := tar.NewReader(r); ; {
		file, err := archive.Next()
		if err == io.EOF {
			return damaged, nil
		}
		if err != nil {
			return damaged, errors.WithStack(err)
		}
		id, ok := parseName(file.Name)
		if !ok || id.expired(now) {
			continue
		}
		content, err := io.ReadAll(io.LimitReader(archive, largestChunk))
		if err != nil {
			return damaged, errors.WithStack(err)
		}
		if c, err := open(id, content, keys); err != nil {
			damaged++
		} else {
			h.merge(id, c)
		}
	}
}

// merge adds another scheduler's chunk. The same numbers return with each change of the leader, so a second
// merge must change nothing: it takes maxima, never sums.
func (h *History) merge(id chunkID, other *chunk) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, _ := h.chunkAt(id.tier, id.from())
	c.dirty = true
	for store, theirs := range other.Stores {
		own := c.cellsOf(store)
		for step := range chunkSteps {
			own[step].merge(&theirs[step])
		}
	}
	for step := range chunkSteps {
		c.sample(step, other.Heat[step])
		c.Unavailable[step] = max(c.Unavailable[step], other.Unavailable[step])
	}
	for _, r := range other.Slow {
		c.addSlow(r)
	}
	for _, e := range other.Events {
		c.note(e)
	}
}

// merge combines two records of a step. If each leader has seen a part of the step, a steady rate stays the
// same, and the failures and slow requests of either part stay visible.
func (c *cell) merge(o *cell) {
	for i := range c.Reads {
		c.Reads[i], c.Writes[i] = max(c.Reads[i], o.Reads[i]), max(c.Writes[i], o.Writes[i])
		c.Syncs[i] = max(c.Syncs[i], o.Syncs[i])
	}
	c.Covered, c.CPU = max(c.Covered, o.Covered), max(c.CPU, o.CPU)
	c.Failed, c.Retried, c.Conflicts = max(c.Failed, o.Failed), max(c.Retried, o.Retried), max(c.Conflicts, o.Conflicts)
	c.Memory, c.Disk = max(c.Memory, o.Memory), max(c.Disk, o.Disk)
	c.Heard, c.Silent, c.Uncounted = c.Heard || o.Heard, c.Silent || o.Silent, c.Uncounted || o.Uncounted
}
