package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
	"github.com/shoal-kv/shoal/watch"
)

// The log of a backup of transactions is in its directory changes. With the log, a restore rebuilds any
// moment after the backup.
//
// Each run of the command that follows the changes writes its own chunks (chunk.go), and begins where the log
// ends. Runs may overlap: a second command may start, or a paused one may wake up. So a reader takes each
// interval of commit timestamps from one run only:
//
//	run A  from 10, chunks up to 30     gives the commits in (10, 30]
//	run B  from 20, chunks up to 50     gives the commits in (30, 50]
//	run C  from 60, chunks up to 70     is damage: a chunk of A or B up to 60 must have existed
//
// A run counts up to its first chunk that is missing or bad.

const changesDir = "changes"

// Changes are the log of a backup.
type Changes struct {
	m     *Manifest
	place *storage.Place
	files changeFiles
	// runs have their chunks in the order of the numbers.
	runs [][]*chunk

	// End is the timestamp up to which all changes are there, as far as the chunks were read.
	End      uint64
	segments []segment
	gaps     []watch.Gap
	deleted  deletions
	damage   *damage
	// after is the timestamp up to which a standby has the changes, or 0 (changes_tail.go).
	after uint64
}

// chunk is a listed chunk, with what is known of its content once it is inspected.
type chunk struct {
	chunkName
	object    storage.Object
	inspected bool
	bad       error
	gaps      []watch.Gap
	keyspaces []api.Keyspace
	// size is that of its changes, as chunkSize counts it.
	size int64
	// newest is its greatest commit timestamp. replayed is set if it has nothing above Changes.after.
	newest   uint64
	replayed bool
}

// segment is the part of a run that has the commits in (after, until].
type segment struct {
	after, until uint64
	chunks       []*chunk
}

// upTo returns the chunks that have the segment's commits up to a timestamp. Even the first one may have
// some.
func (s *segment) upTo(ts uint64) []*chunk {
	if ts <= s.after {
		return nil
	}
	return s.chunks[:1+slices.IndexFunc(s.chunks, func(k *chunk) bool { return k.resolved >= min(ts, s.until) })]
}

// prefixed reports whether the keys in the log begin with the prefixes of their keyspaces. The log of a
// backup of one keyspace has the keys that its clients use.
func (m *Manifest) prefixed() bool { return m.Data == registration.KeyspaceData && m.Keyspace == "" }

// OpenChanges lists the log of a backup, which may be empty. Of the chunks it reads those with gaps, and
// the last one: a server that is killed may keep a part of it, and a run that began behind it would leave a
// hole.
func OpenChanges(ctx context.Context, m *Manifest) (*Changes, error) {
	if !m.Data.HasTransactions() {
		return nil, errors.Errorf("the backup in %s has raw keys, whose changes have no timestamps: make another backup instead", m.place)
	}
	c := &Changes{m: m, place: m.place.Sub(changesDir)}
	c.files = changeFiles{place: c.place, first: m.Timestamp}
	listing, err := c.place.Walk(ctx)
	if err != nil {
		return nil, err
	}
	for _, o := range listing {
		if strings.HasSuffix(o.Name, changesSuffix) {
			if err := c.place.CheckKey(o); err != nil {
				return nil, err
			}
			c.files.objects = append(c.files.objects, o)
		}
	}
	withGaps, err := c.addChunks(listing)
	if err != nil {
		return nil, err
	}
	if err := c.files.read(ctx, func([]*cdcpb.Event_Row) error { return nil }); err != nil {
		return nil, err
	}
	for unread := withGaps; ; {
		if err := c.inspect(ctx, unread); err != nil {
			return nil, err
		}
		needed := c.needed(c.End)
		if unread = needed[max(0, len(needed)-1):]; len(unread) == 0 || unread[0].inspected {
			return c, nil
		}
	}
}

// addChunks adds the chunks of a listing that follow the known ones of their runs. It returns the chunks
// with gaps.
func (c *Changes) addChunks(listing []storage.Object) (withGaps []*chunk, _ error) {
	for _, o := range listing {
		name, isChunk := parseChunkName(o.Name)
		if !isChunk {
			continue
		}
		if err := c.place.CheckKey(o); err != nil {
			return nil, err
		}
		k := &chunk{chunkName: name, object: o}
		i, found := slices.BinarySearchFunc(c.runs, k, func(run []*chunk, k *chunk) int {
			return cmp.Or(cmp.Compare(run[0].from, k.from), cmp.Compare(run[0].run, k.run))
		})
		if !found {
			c.runs = slices.Insert(c.runs, i, nil)
		} else if run := c.runs[i]; o.Name <= run[len(run)-1].object.Name {
			continue
		}
		if c.runs[i] = append(c.runs[i], k); k.hasGaps {
			withGaps = append(withGaps, k)
		}
	}
	return withGaps, nil
}

func (c *Changes) chunks() []*chunk { return slices.Concat(c.runs...) }

// usable returns the chunks of a run before the first one that is missing or bad.
func usable(run []*chunk) []*chunk {
	for i, k := range run {
		if k.bad != nil || k.number != uint64(i+1) {
			return run[:i]
		}
	}
	return run
}

// plan chooses the segments, and sets End, the gaps and the damage.
func (c *Changes) plan() {
	c.End, c.segments, c.gaps = c.files.end, nil, slices.Clone(c.files.gaps)
	var runs [][]*chunk
	for _, run := range c.runs {
		if run = usable(run); len(run) > 0 {
			runs = append(runs, run)
		}
		for _, k := range run { // a doubt also counts if its run has not advanced
			c.gaps = append(c.gaps, slices.DeleteFunc(slices.Clone(k.gaps), func(g watch.Gap) bool { return !isDoubt(&g) })...)
		}
	}
	for {
		next := segment{after: c.End, until: c.End}
		for _, run := range runs {
			if last := run[len(run)-1]; last.from <= c.End && last.resolved > next.until {
				next.until, next.chunks = last.resolved, run
			}
		}
		if next.chunks == nil {
			break
		}
		c.End, c.segments = next.until, append(c.segments, next)
		for _, k := range next.chunks {
			for _, g := range k.gaps {
				g.After = max(g.After, next.after) // the run before has seen that nothing is missing up to there
				c.gaps = append(c.gaps, g)
			}
		}
	}
	c.damage = c.findDamage()
}

// findDamage describes why changes beyond End were written and cannot be read. It returns nil if none were.
func (c *Changes) findDamage() *damage {
	var found damage
	if d := c.files.damage; d != nil && d.until > c.End {
		found = *d
	}
	for _, run := range c.runs {
		written := run[len(run)-1].resolved
		if written <= c.End {
			continue
		}
		found.until = max(found.until, written)
		switch next := run[min(len(usable(run)), len(run)-1)]; {
		case found.what != "":
		case next.from > c.End:
			found.what = fmt.Sprintf("the chunks before %s are missing", c.place.Path(run[0].String()))
		case next.bad != nil:
			found.what = next.bad.Error()
		default:
			found.what = fmt.Sprintf("the chunk before %s is missing", c.place.Path(next.String()))
		}
	}
	if found.what == "" {
		return nil
	}
	return &found
}

// Chunks are read in groups of this many, or of this size.
const chunksAtOnce, bytesAtOnce = 16, 32 << 20

// fetch calls each for chunks, in their order. The content is decoded by read, which returns the error of a
// bad chunk.
func (c *Changes) fetch(ctx context.Context, chunks []*chunk,
	each func(k *chunk, read func() (chunkHeader, []*cdcpb.Event_Row, error)) error,
) error {
	for len(chunks) > 0 {
		n, size := 0, int64(0)
		for ; n < min(len(chunks), chunksAtOnce) && size < bytesAtOnce; n++ {
			size += chunks[n].object.Size
		}
		data, failed := make([][]byte, n), make([]error, n)
		group, reading := errgroup.WithContext(ctx)
		for i, k := range chunks[:n] {
			group.Go(func() error {
				if data[i], failed[i] = c.place.Get(reading, k.object.Name); storage.Interrupted(failed[i]) {
					return failed[i]
				}
				return nil
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		for i, k := range chunks[:n] {
			err := each(k, func() (h chunkHeader, rows []*cdcpb.Event_Row, err error) {
				if err = failed[i]; err == nil {
					h, rows, err = decodeChunk(data[i])
				}
				if err == nil && (h.Name != k.object.Name || h.Backup != c.m.ID) {
					err = errors.Errorf("it was written as %q for the backup %q", h.Name, h.Backup)
				}
				return h, rows, damaged(c.place.Path(k.object.Name), err)
			})
			if err != nil {
				return err
			}
		}
		chunks = chunks[n:]
	}
	return nil
}

// inspect reads chunks, records what they show, and plans again.
func (c *Changes) inspect(ctx context.Context, chunks []*chunk) error {
	var keyspaces []api.Keyspace // most chunks have the same ones
	err := c.fetch(ctx, chunks, func(k *chunk, read func() (chunkHeader, []*cdcpb.Event_Row, error)) error {
		h, rows, err := read()
		if !reflect.DeepEqual(keyspaces, h.Keyspaces) {
			keyspaces = h.Keyspaces
		}
		if err == nil {
			c.deleted.learn(&h)
		}
		k.inspected, k.bad, k.gaps, k.keyspaces = true, err, appendGaps(nil, rows), keyspaces
		for _, row := range rows {
			if row.Type == cdcpb.Event_COMMITTED {
				k.newest = max(k.newest, row.CommitTs)
				k.size += int64(len(row.Key) + len(row.Value) + rowOverhead)
			}
		}
		return nil
	})
	c.plan()
	return err
}

// needed returns the chunks that a restore of a timestamp reads.
func (c *Changes) needed(until uint64) (chunks []*chunk) {
	for i := range c.segments {
		chunks = append(chunks, c.unreplayed(&c.segments[i], until)...)
	}
	return chunks
}

// Verify reads all chunks that a restore of a timestamp needs. After a bad one it takes another run, if there
// is one; otherwise End becomes lower. Its error is only that of a request.
func (c *Changes) Verify(ctx context.Context, until uint64) error {
	for {
		unread := slices.DeleteFunc(c.needed(until), func(k *chunk) bool { return k.inspected })
		if len(unread) == 0 {
			return nil
		}
		if err := c.inspect(ctx, unread); err != nil {
			return err
		}
	}
}

// keyspacesAt returns the keyspaces of a timestamp, from the backup and the inspected chunks. A chunk lists
// those of the time when it was written, which may be much later.
//
// The log of an earlier release may lack the deletion of a keyspace. That keyspace also counts as deleted if
// another one has taken its name, which must not get its rows.
func (c *Changes) keyspacesAt(until uint64) (all []api.Keyspace, deleted registration.KeyspaceIDs) {
	second, byID := timestamp.Time(until).Unix(), make(map[uint32]api.Keyspace)
	for _, k := range c.m.Keyspaces {
		byID[k.ID] = k
	}
	var last *api.Keyspace
	for _, chunk := range c.needed(until) {
		if len(chunk.keyspaces) == 0 || last == &chunk.keyspaces[0] {
			continue
		}
		last = &chunk.keyspaces[0]
		for _, k := range chunk.keyspaces {
			before, known := byID[k.ID]
			if known && k.State == api.KeyspaceArchived {
				continue
			}
			if known && k.StateChangedAt > second {
				k.State = before.State
			}
			byID[k.ID] = k
		}
	}
	deleted, byName := c.deleted.at(until), make(map[string]api.Keyspace)
	for _, id := range slices.Sorted(maps.Keys(byID)) { // IDs ascend with time
		k := byID[id]
		before, taken := byName[k.Name]
		if taken && k.CreatedAt > second {
			continue
		}
		if taken {
			deleted = deleted.With(registration.IDRun{First: before.ID, Last: before.ID})
		}
		if byName[k.Name] = k; deleted.Has(id) {
			delete(byName, k.Name)
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b api.Keyspace) int { return cmp.Compare(a.ID, b.ID) }), deleted
}

// Moment is the moment that a user wants to restore.
type Moment struct {
	// Timestamp is Latest for the end of the log.
	Timestamp uint64
	// Time is set if the user has given a time. Commands print times in whole seconds, so the second in which a
	// backup was made means the backup itself. The millisecond in which a log ends means that end.
	Time bool
}

// Latest is the timestamp that selects all changes.
const Latest = math.MaxUint64

// In returns the timestamp that a moment means for a backup whose changes go from first to end.
func (m Moment) In(first, end uint64) uint64 {
	switch {
	case m.Timestamp == Latest, m.Time && timestamp.Physical(m.Timestamp) == timestamp.Physical(end):
		return end
	case m.Time && m.Timestamp < first && timestamp.Time(m.Timestamp).Unix() == timestamp.Time(first).Unix():
		return first
	}
	return m.Timestamp
}

// Reach verifies the log up to a moment, and returns its timestamp if the log covers it.
func (c *Changes) Reach(ctx context.Context, m Moment) (until uint64, err error) {
	first := c.m.Timestamp
	if err := c.Verify(ctx, m.In(first, Latest)); err != nil {
		return 0, err
	}
	until = m.In(first, c.End)
	if c.damage != nil && (m.Timestamp == Latest || until > c.End) {
		return 0, c.Damage()
	}
	if until < first || until > c.End {
		return 0, errors.Errorf("%s has the changes from %s to %s, and %s is not between them", c.place, form.TimeOf(first),
			form.TimeOf(c.End), form.TimeOf(until))
	}
	return until, nil
}

// Damage returns an error if changes after End were written, and cannot be read.
func (c *Changes) Damage() error {
	if c.damage == nil {
		return nil
	}
	return errors.Errorf("%s. The log had the changes up to %s, and only those up to %s can be restored, with --until %d. "+
		"Given %s, `shoal ctl backup --log` fetches the others again while the cluster has them",
		c.damage.what, form.TimeOf(c.damage.until), form.TimeOf(c.End), c.End, c.m.place)
}

// written returns the timestamp up to which the log was written. It is beyond End after damage.
func (c *Changes) written() uint64 {
	if c.damage == nil {
		return c.End
	}
	return c.damage.until
}

// HasLog reports whether the backup has a log.
func (m *Manifest) HasLog() bool {
	_, found := find(m.listing, changesDir+"/")
	return found
}

// Torn returns a warning if the log ends with an incomplete record of an earlier release, and otherwise "".
func (c *Changes) Torn() string {
	torn := c.files.torn
	if torn == nil || c.End > c.files.end {
		return ""
	}
	return fmt.Sprintf("%s ends with an incomplete record at byte %d, as after a crash: the changes end at %s",
		torn.path, torn.at, form.TimeOf(c.End))
}

// each calls take for the changes up to a timestamp, those of a key in the order of their commits.
func (c *Changes) each(ctx context.Context, until uint64, take func(Row) error) error {
	between := func(after, until uint64, rows []*cdcpb.Event_Row) error {
		for _, row := range rows {
			if row.CommitTs <= max(after, c.after) || row.CommitTs > until {
				continue
			}
			deleted := row.OpType == cdcpb.Event_Row_DELETE
			if err := take(Row{Key: row.Key, Value: row.Value, Delete: deleted, Version: row.CommitTs}); err != nil {
				return err
			}
		}
		return nil
	}
	files, inFiles := c.files, min(until, c.files.end)
	if err := files.read(ctx, func(rows []*cdcpb.Event_Row) error { return between(0, inFiles, rows) }); err != nil {
		return err
	}
	if files.end < inFiles {
		return errors.Errorf("a file in %s has changed since it was opened", c.place)
	}
	for _, s := range c.segments {
		chunks := c.unreplayed(&s, until)
		err := c.fetch(ctx, chunks, func(_ *chunk, read func() (chunkHeader, []*cdcpb.Event_Row, error)) error {
			_, rows, err := read()
			if err != nil {
				return err
			}
			return between(s.after, min(s.until, until), rows)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
