package snapfile

import (
	"github.com/shoal-kv/shoal/kv/engine"
)

// Checker verifies the bytes of a file from NewStream as they arrive, and passes the pairs on.
type Checker struct{ in incoming }

// NewChecker returns a checker of the file with a region's pairs. name is for errors. take receives each pair
// once its block is verified; key and value are valid until it returns, and its error ends the check.
func NewChecker(name string, regionID uint64, take func(cf engine.CF, key, value []byte) error) *Checker {
	return &Checker{incoming{name: name, key: Key{RegionID: regionID}, take: take}}
}

// Write takes the file's next bytes. It returns a *CorruptError if they are damaged.
func (c *Checker) Write(p []byte) (int, error) {
	if err := c.in.feed(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Finish describes the file after its last byte. It returns a *CorruptError if the file is incomplete.
func (c *Checker) Finish() (Meta, error) { return c.in.meta() }

// OpenFile reads a file that a Checker has verified before, and owns it. It returns a *CorruptError if the
// file is cut off or of another region; a Source detects damage elsewhere.
func OpenFile(file ReadFile, name string, regionID uint64) (*Reader, error) {
	return openReader(name, Key{RegionID: regionID}, file)
}
