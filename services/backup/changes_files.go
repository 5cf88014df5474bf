package backup

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/golang/snappy"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"

	"github.com/shoal-kv/shoal/internal/files/records"
	"github.com/shoal-kv/shoal/services/backup/storage"
	"github.com/shoal-kv/shoal/watch"
)

// Release 0.3.0 appends the changes to files, which this file reads. They are never written any more: chunks
// continue behind them.
//
// The name of a file is the timestamp after which it contains all changes. A file is a sequence of frames of
// package internal/files/records. The payload is a cdcpb.ChangeDataEvent, compressed with snappy: changes,
// and the timestamp up to which the file contains all changes. A file counts up to its first bad record, and
// the next file repeats what it lacks.

const changesSuffix = ".changes"

// changeFiles are the files of changes after a backup.
type changeFiles struct {
	place   *storage.Place
	objects []storage.Object
	// first and end are the timestamps between which all changes are there.
	first, end uint64
	gaps       []watch.Gap
	// last is the last record that was read. damage and torn are nil unless changes are missing behind it.
	last   offset
	damage *damage
	torn   *offset
}

// offset is a position in a file of changes.
type offset struct {
	path string
	at   int64
}

// damage describes changes that were written, and cannot be read.
type damage struct {
	what string
	// until is the timestamp up to which there were all changes. A later run that reaches it replaces them.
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

// read calls each for the rows of all records, and sets the other fields.
func (c *changeFiles) read(ctx context.Context, each func([]*cdcpb.Event_Row) error) error {
	c.end, c.damage, c.torn, c.gaps = c.first, nil, nil, nil
	for i, o := range c.objects {
		path := c.place.Path(o.Name)
		after, err := strconv.ParseUint(strings.TrimSuffix(o.Name, changesSuffix), 10, 64)
		if err != nil {
			return errors.Errorf("%s has no timestamp as its name", path)
		}
		if after > c.end {
			c.damage = &damage{"the file before " + path + " is missing", after}
			if i > 0 {
				c.damage.what = c.place.Path(c.objects[i-1].Name) + " is damaged or incomplete"
			}
			return nil
		}
		f, err := c.place.Open(ctx, o.Name, o.Size)
		if err != nil {
			return err
		}
		err = c.readRecords(path, f, f.Size(), func(e *cdcpb.ChangeDataEvent) error {
			c.end = max(c.end, e.GetResolvedTs().GetTs())
			for _, event := range e.Events {
				rows := event.GetEntries().GetEntries()
				c.gaps = appendGaps(c.gaps, rows)
				if err := each(rows); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
		if _ = f.Close(); err != nil { // it was only read
			return err
		}
	}
	return nil
}

// readRecords calls each for the records of a file up to the first bad one.
func (c *changeFiles) readRecords(path string, f io.ReaderAt, size int64,
	each func(*cdcpb.ChangeDataEvent) error,
) error {
	c.torn = nil // this file repeats what the one before lacks
	for at, damaged := int64(0), false; ; {
		found, err := changeFrames.Next(f, at, size)
		if err != nil || found.Record == nil {
			if found.Torn > 0 {
				c.torn = &offset{path, at}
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
			damaged, c.damage = true, &damage{fmt.Sprintf("%s is damaged at byte %d", path, at), c.end + 1}
		}
		if damaged {
			c.damage.until = max(c.damage.until, e.GetResolvedTs().GetTs())
		} else if err := each(e); err != nil {
			return err
		} else {
			c.last = offset{path, at}
		}
		if c.damage != nil && c.end >= c.damage.until {
			c.damage = nil
		}
		at = found.End()
	}
}
