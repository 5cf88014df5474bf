package segmentlog

import (
	"bytes"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// keystreams records every byte that is ever written under each label, as someone does who copies the disk
// after each write.
type keystreams struct {
	t       *testing.T
	mu      sync.Mutex
	written map[string][]byte // by label
	batches int
}

func newKeystreams(t *testing.T) *keystreams {
	return &keystreams{t: t, written: make(map[string][]byte)}
}

// use follows the uses of one segment.
type use struct {
	*keystreams
	label string
}

// write checks a write of a batch, or of its first part, to a segment.
func (u *use) write(b []byte, at int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	h, _, whole := unseal(b)
	if !whole {
		return // zeros, or a part of what follows as a whole
	}
	if at == 0 {
		o := operations{ops: b[headerSize:]}
		o.stamp()
		u.label = string(o.label())
	}
	if u.label == "" {
		return // plaintext, or a recovery that writes what it has read
	}
	for ; whole; h, _, whole = unseal(b) {
		before := u.written[u.label]
		require.LessOrEqual(u.t, int(at), len(before))
		again := min(len(before)-int(at), int(h.size()))
		require.True(u.t, bytes.Equal(before[at:][:again], b[:again]), "a second text at offset %d", at)
		u.written[u.label] = append(before, b[again:h.size()]...)
		b, at = b[h.size():], at+h.size()
		u.batches++
	}
	require.Empty(u.t, bytes.Trim(b, "\x00"), "the padding shows no keystream")
}

type recordingFS struct {
	FS
	*keystreams
}

func (r recordingFS) Open(name string) (File, error) {
	f, err := r.FS.Open(name)
	if err != nil || !strings.HasSuffix(name, suffix) {
		return f, err
	}
	return &recordingFile{f, use{keystreams: r.keystreams}}, nil
}

type recordingFile struct {
	File
	use
}

func (f *recordingFile) WriteAt(b []byte, at int64) (int, error) {
	f.write(f.withoutOldPadding(b, at), at)
	return f.File.WriteAt(b, at)
}

// withoutOldPadding cuts off the bytes behind the whole batches if the file has them already. A recovery
// writes its last page as it has read it, with the remains of a torn batch, and that shows nothing new.
func (f *recordingFile) withoutOldPadding(b []byte, at int64) []byte {
	end := int64(0)
	for h, _, whole := unseal(b); whole; h, _, whole = unseal(b[end:]) {
		end += h.size()
	}
	old := make([]byte, len(b[end:]))
	if n, _ := f.ReadAt(old, at+end); bytes.Equal(old[:n], b[end:]) {
		return b[:end]
	}
	return b
}

// changingKeys returns the keys of one start after the other. They turn encryption on and off, and change the
// master key.
func changingKeys(t *testing.T) func() *encryption.Keys {
	masters := [][2]string{{"", "b"}, {"a", "b"}, {"a", ""}, {"a", ""}, {"b", "a"}, {"b", ""}, {"b", ""}}
	vault, starts := new(testkeys.Vault), 0
	return func() *encryption.Keys {
		now := masters[starts%len(masters)]
		starts++
		return vault.Start(t, now[0], now[1])
	}
}

// S22, S28: under power cuts, with and without a ring, nothing synced is lost and no keystream covers two
// texts. Meanwhile encryption is turned on and off, and the master key changes.
func TestEncryptedCrashAnywhere(t *testing.T) {
	seen, keys := newKeystreams(t), changingKeys(t)
	crashAnywhere(t, cuts(), func(opts *Options) {
		opts.Keys = keys()
		below := opts.FS.(*failingFS)
		below.FS = recordingFS{below.FS, seen}
	})
	require.Greater(t, seen.batches, 1000)
	t.Logf("%d cuts, %d streams, %d batches", cuts(), len(seen.written), seen.batches)
}

// recordingRing lets the kernel's ring write to the files below a recordingFS.
type recordingRing struct{ durableWriter }

func (r recordingRing) writeDurably(segment File, b []byte, at int64, note File, content noteBytes) (bool, error) {
	f := segment.(*recordingFile)
	f.write(b, at)
	return r.durableWriter.writeDurably(f.File, b, at, note, content)
}

// S28 holds on a real disk, where direct writes and those of io_uring write a page's beginning again.
func TestEncryptedSegmentsOnADisk(t *testing.T) {
	seen := newKeystreams(t)
	keys, dir := new(testkeys.Vault).Start(t, "a", ""), t.TempDir()
	rng, want := rand.New(rand.NewPCG(1, 1)), model{}
	for _, withRing := range []bool{true, false, true} {
		l, err := Open(Options{Dir: dir, FS: recordingFS{OS{}, seen}, SegmentBytes: 4 << 20, IOUring: withRing, Keys: keys})
		require.NoError(t, err)
		require.Empty(t, want.differs(l))
		if l.segments.ring != nil {
			l.segments.ring = recordingRing{l.segments.ring}
		}
		for range 30 {
			require.NoError(t, l.Write([]logstore.Update{want.draw(rng), {RegionID: 1, Sync: rng.IntN(4) > 0}}))
		}
		for _, seg := range l.segments.live[len(l.segments.live)-1:] {
			stored := make([]byte, seg.end)
			require.NoError(t, seg.readAt(stored, 0))
			require.True(t, bytes.Equal(seen.written[string(seg.stream.Label())], stored))
		}
		require.NoError(t, l.Close())
	}
}

// Large batches are encrypted into the memory of their direct write, and small ones use that memory again.
func TestLargeEncryptedBatchesOnADisk(t *testing.T) {
	opts := Options{Dir: t.TempDir(), SegmentBytes: 4 << 20, IOUring: true, Keys: new(testkeys.Vault).Start(t, "a", "")}
	l, err := Open(opts)
	require.NoError(t, err)
	var want []eraftpb.Entry
	for i, marks := range []uint64{1, 3000, 7, 50_000, 4001, 100, 100_000, 3, 30_000} {
		index := uint64(i + 1)
		want = append(want, eraftpb.Entry{Index: index, Term: 1, Data: bytes.Repeat(mark, int(marks))})
		require.NoError(t, l.Write([]logstore.Update{{
			RegionID: 1, OldLast: index - 1, State: &raft_serverpb.RaftLocalState{LastIndex: index},
			Entries: want[i:], Sync: true,
		}}))
	}
	require.NoError(t, l.Close())
	l, err = Open(opts)
	require.NoError(t, err)
	defer l.Close()
	got, err := l.Entries(1, 1, uint64(len(want))+1, math.MaxUint64)
	require.NoError(t, err)
	require.True(t, reflect.DeepEqual(want, got))
	for _, seg := range l.segments.live {
		stored := make([]byte, seg.end)
		require.NoError(t, seg.readAt(stored, 0))
		require.False(t, bytes.Contains(stored, mark))
	}
}

var mark = []byte("a marked value of a user")

func marksIn(t *testing.T, fs FS) (marks int) {
	dir := vfs.Dir{FS: fs, Path: small(fs).Dir}
	names, err := dir.List()
	require.NoError(t, err)
	for _, name := range names {
		f, err := dir.Open(name)
		require.NoError(t, err)
		content := make([]byte, f.Size())
		_, _ = f.ReadAt(content, 0)
		marks += bytes.Count(content, mark)
	}
	return marks
}

// An idle log follows each change of the settings, and then writes nothing more.
func TestAnIdleLogIsEncrypted(t *testing.T) {
	fs, vault := vfs.NewMemFS(), new(testkeys.Vault)
	open := func(master, previous string) *Log {
		opts := inCaller(fs)
		opts.Keys = vault.Start(t, master, previous)
		l, err := Open(opts)
		require.NoError(t, err)
		return l
	}
	const entries = 200
	l := open("", "")
	for i := range uint64(entries) {
		require.NoError(t, l.Write([]logstore.Update{{
			RegionID: 1, OldLast: i, State: &raft_serverpb.RaftLocalState{LastIndex: i + 1},
			Entries: []eraftpb.Entry{{Index: i + 1, Data: append(make([]byte, 500), mark...)}},
		}}))
	}
	require.NoError(t, l.PutRecord([]byte("key"), mark))
	require.NoError(t, l.Close())
	require.Greater(t, marksIn(t, fs), entries)

	for _, c := range []struct {
		master, previous string
		stale            encryption.Class
	}{{"a", "", encryption.Plaintext}, {"b", "a", encryption.Retired}, {"", "b", encryption.Valid}} {
		l = open(c.master, c.previous)
		require.NotZero(t, l.Stale()[c.stale])
		require.NoError(t, l.Collect(0, nil))
		require.Zero(t, l.Stale())
		require.Equal(t, c.master != "", marksIn(t, fs) == 0)
		written := l.Metrics().WrittenBytes
		require.NoError(t, l.Collect(0, nil))
		require.Equal(t, written, l.Metrics().WrittenBytes)
		found, err := l.Entries(1, 1, entries+1, 0)
		require.NoError(t, err)
		require.True(t, bytes.HasSuffix(found[entries-1].Data, mark))
		require.NoError(t, l.Close())

		_, err = Open(inCaller(fs.Copy()))
		if c.master == "" {
			require.NoError(t, err)
		} else {
			require.ErrorAs(t, err, new(*encryption.UnknownKeyError), "a missing key is no damage")
		}
	}
}

// Encryption is turned on again before the log has followed its end. The plaintext then lies behind a segment
// that needs no change.
func TestPlaintextBehindAnEncryptedSegment(t *testing.T) {
	fs, vault := vfs.NewMemFS(), new(testkeys.Vault)
	open := func(master, previous string) *Log {
		opts := inCaller(fs)
		opts.Keys = vault.Start(t, master, previous)
		l, err := Open(opts)
		require.NoError(t, err)
		return l
	}
	l := open("a", "")
	require.NoError(t, l.Write(entry(1, true)))
	require.NoError(t, l.Close())
	l = open("", "a")
	require.NoError(t, l.PutRecord([]byte("key"), mark))
	require.NoError(t, l.Close())

	l = open("a", "")
	require.NotZero(t, marksIn(t, fs))
	require.NoError(t, l.Collect(0, nil))
	require.Zero(t, l.Stale())
	require.Zero(t, marksIn(t, fs))
	value, err := l.Record([]byte("key"))
	require.NoError(t, err)
	require.Equal(t, mark, value)
	require.NoError(t, l.Close())
}

// Damage of an encrypted batch is still found, and names its entry.
func TestDamageOfAnEncryptedLog(t *testing.T) {
	fs := vfs.NewMemFS()
	opts := inCaller(fs)
	opts.Keys = new(testkeys.Vault).Start(t, "a", "")
	l, err := Open(opts)
	require.NoError(t, err)
	for i := range uint64(3) {
		require.NoError(t, l.Write(entry(i+1, true)))
	}
	seg, second := l.segments.live[0], l.index.groups[1].entries[1]
	require.NoError(t, l.Close())
	var corrupt *logstore.CorruptError
	for _, at := range []int64{headerSize + 20, int64(second.at)} { // in the label, and in an entry
		damaged := fs.Copy()
		damaged.Flip(opts.Dir+"/"+seg.name, 8*at)
		opts.FS = damaged
		_, err = Open(opts)
		require.ErrorAs(t, err, &corrupt)
	}
	require.EqualValues(t, 2, corrupt.Index)
}
