package backup

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/golang/snappy"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"

	"github.com/shoal-kv/shoal/internal/files/records"
)

// place is an offset in a file of changes.
type place struct {
	path string
	at   int64
}

// damage is a bad record with valid ones behind it.
type damage struct {
	place
	// until is the timestamp up to which the file had all changes. A later file that reaches it replaces them.
	until uint64
}

// changeFrames is the format of a file of changes. A payload begins with its decoded length and with a
// literal of snappy, whose first byte is the tag of one of the two fields of a cdcpb.ChangeDataEvent.
var changeFrames = records.Frames(func(payload []byte, size, _ int64) bool {
	const (
		bestRatio          = 32 // snappy's is about 21
		shortLiterals      = 59 // the tag of a longer literal is followed by its length
		events, resolvedTS = 1<<3 | 2, 2<<3 | 2
	)
	decoded, n := binary.Uvarint(payload)
	if n <= 0 || n >= len(payload) || payload[n]&3 != 0 ||
		decoded > uint64(size)*bestRatio || size > int64(snappy.MaxEncodedLen(int(decoded))) {
		return false
	}
	first := n + 1 + max(0, int(payload[n]>>2)-shortLiterals)
	return first < len(payload) && (payload[first] == events || payload[first] == resolvedTS)
})

// readFile calls each for the records of a file up to the first bad one.
func (c *Changes) readFile(path string, each func(*cdcpb.ChangeDataEvent) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return c.readRecords(path, f, info.Size(), each)
}

func (c *Changes) readRecords(path string, f io.ReaderAt, size int64, each func(*cdcpb.ChangeDataEvent) error) error {
	c.torn = nil // this file repeats what the one before lacks
	for at, damaged := int64(0), false; ; {
		found, err := changeFrames.Next(f, at, size)
		if err != nil || found.Record == nil {
			if found.Torn > 0 {
				c.torn = &place{path, at}
			}
			return err
		}
		e := new(cdcpb.ChangeDataEvent)
		payload, err := snappy.Decode(nil, records.Payload(found.Record))
		if err == nil {
			err = e.Unmarshal(payload)
		}
		if err != nil {
			return errors.Annotatef(err, "the record at byte %d of %s has a valid checksum, and cannot be decoded", found.At, path)
		}
		if found.Damaged > 0 && !damaged {
			damaged, c.damage = true, &damage{place: place{path, at}, until: c.End + 1}
		}
		if damaged {
			c.damage.until = max(c.damage.until, e.GetResolvedTs().GetTs())
		} else if err := each(e); err != nil {
			return err
		} else {
			c.last = place{path, at}
		}
		if c.damage != nil && c.End >= c.damage.until {
			c.damage = nil
		}
		at = found.End()
	}
}

// Damage returns an error if changes after End were written, and cannot be read.
func (c *Changes) Damage() error {
	if c.damage == nil {
		return nil
	}
	return errors.Errorf("%s is damaged at byte %d: it had the changes up to %s, and only those up to %s can be restored, "+
		"with --until %d. `shoal ctl backup --log` fetches the others again while the cluster has them",
		c.damage.path, c.damage.at, moment(c.damage.until), moment(c.End), c.End)
}

// Torn returns a warning if the last file ends with bytes that are no record, and otherwise "".
func (c *Changes) Torn() string {
	if c.torn == nil {
		return ""
	}
	return fmt.Sprintf("%s ends with an incomplete record at byte %d, as after a crash: the changes end at %s",
		c.torn.path, c.torn.at, moment(c.End))
}

// CheckChanges reads the changes after the backup in a directory, if it has any. The warnings are about an
// incomplete last record and about gaps.
func CheckChanges(dir string) (warnings []string, err error) {
	if _, err := os.Stat(filepath.Join(dir, changesDir)); os.IsNotExist(err) {
		return nil, nil
	}
	c, _, err := OpenChanges(dir)
	if err != nil {
		return nil, err
	}
	warnings = []string{c.Torn(), c.Doubted(c.End)}
	if g := c.Gap(c.End); g != nil {
		warnings = append(warnings, DescribeGap(g))
	}
	return slices.DeleteFunc(warnings, func(text string) bool { return text == "" }), c.Damage()
}
