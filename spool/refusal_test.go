package spool

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

var (
	errKeyTooLong = (&request.Limits{MaxKeySize: 1}).CheckKey([]byte("long"))
	errNoGrant    = &access.DeniedError{Certificate: "collector", May: "write keyspace 'shop'"}
)

func row(key, value string) Row { return Row{Key: []byte(key), Value: []byte(value)} }

// refuseBad makes the stores refuse every transaction that has a row with the value "bad".
func refuseBad(rows []Row) error {
	if slices.ContainsFunc(rows, func(r Row) bool { return string(r.Value) == "bad" }) {
		return errKeyTooLong
	}
	return nil
}

func (p *process) connected(t testing.TB) {
	t.Helper()
	require.Eventually(t, func() bool { return p.Status().Reachable }, time.Minute, time.Millisecond)
}

func (p *process) keeps(t testing.TB, rows ...Row) {
	t.Helper()
	kept, err := p.Write(t.Context(), Any, rows)
	require.NoError(t, err)
	require.True(t, kept)
}

func TestClassify(t *testing.T) {
	for _, test := range []struct{ err, want error }{
		{errKeyTooLong, ErrRow},
		{&request.KeyModeError{Key: []byte("x")}, ErrRow},
		{errNoGrant, ErrDenied},
		{&access.DeniedError{May: "use this cluster"}, ErrDenied},
		{&request.KeyspaceDisabledError{Name: "shop"}, ErrDenied},
		{&request.KeyspaceDeletedError{ID: 1}, ErrDenied},
		{&request.KeyspaceFullError{Name: "shop"}, nil}, // like a full disk: the spool keeps the rows
		{&request.InvalidError{Reason: `keyspace "shop" is above its limit of 100 requests a second`}, nil},
		{&request.APIVersionError{}, ErrDenied},
		{&request.SafePointError{}, nil},
		{errors.New("open 000012.sst: permission denied"), nil},
	} {
		got := classify(errors.Errorf("tikv aborts txn: %v", test.err))
		if test.want == nil {
			require.False(t, lasting(got), got)
		} else {
			require.ErrorIs(t, got, test.want)
		}
	}
	require.ErrorIs(t, classify(&tikverr.ErrEntryTooLarge{}), ErrRow)
}

func TestARefusedRowIsNotKept(t *testing.T) {
	stores := newFakeStores(1)
	stores.refuse = refuseBad
	p := startOn(t, newDisk(), stores, nil)
	defer p.Close()
	p.connected(t)
	for _, level := range []Level{Any, Quorum} {
		_, err := p.Write(t.Context(), level, []Row{row("0", "bad")})
		require.ErrorIs(t, err, ErrRow)
	}
	require.Zero(t, p.Status().Kept)
}

func TestAKeptRowThatIsRefusedDelaysNoOther(t *testing.T) {
	stores := newFakeStores(1)
	stores.refuse = refuseBad
	stores.setDown('0', true)
	p := startOn(t, newDisk(), stores, nil)
	var rows []Row
	for i := range 21 {
		rows = append(rows, row(fmt.Sprintf("0%02d", i), "good"))
	}
	rows[7].Value = []byte("bad")
	p.keeps(t, rows...)
	stores.setDown('0', false)
	status := p.emptied(t)
	p.Close()
	require.EqualValues(t, 20, status.HandedOver)
	require.Equal(t, map[string]string{"bad": "refused"}, losers(t, p.disk))
	require.Contains(t, losersText(t, p), "storage.max-key-size")
}

// Rows that were kept before a denial wait for the administrator. Further ones are not kept.
func TestDeniedRowsWait(t *testing.T) {
	var granted atomic.Bool
	stores := newFakeStores(1)
	stores.refuse = func([]Row) error {
		if granted.Load() {
			return nil
		}
		return errNoGrant
	}
	stores.setDown('0', true)
	p := startOn(t, newDisk(), stores, nil)
	defer p.Close()
	p.connected(t)
	p.keeps(t, row("0", "early"))
	stores.setDown('0', false)
	require.Eventually(t, func() bool {
		if !strings.Contains(p.Status().Error, "permission denied") {
			return false
		}
		_, err := p.Write(t.Context(), Any, []Row{row("00", "late")})
		return errors.Cause(err) == ErrDenied
	}, time.Minute, time.Millisecond)
	granted.Store(true)
	require.Empty(t, p.emptied(t).Lost)
	require.Equal(t, "early", stores.history("0")[0].value)
}

func TestNothingIsKeptWhileTheConnectionIsDenied(t *testing.T) {
	s, err := open(Options{MaxSize: 1 << 20}, newDisk(), func(context.Context) (cluster, error) {
		return nil, classify(errNoGrant)
	})
	require.NoError(t, err)
	defer s.Close()
	require.Eventually(t, func() bool { return s.Status().Error != "" }, time.Minute, time.Millisecond)
	_, err = s.Write(t.Context(), Any, []Row{row("0", "v")})
	require.ErrorIs(t, err, ErrDenied)
}

func TestRowsStayInTheirKeyspace(t *testing.T) {
	in := func(name string) func(*Options) { return func(o *Options) { o.Keyspace = name } }
	stores := newFakeStores(1)
	stores.setDown('0', true)
	p := startOn(t, newDisk(), stores, in("shop"))
	p.keeps(t, row("0", "v"))
	disk := p.kill(rand.New(rand.NewPCG(1, 1)))
	_, err := open(Options{MaxSize: 1 << 20, Keyspace: "bank"}, disk, nil)
	require.ErrorContains(t, err, `rows wait for keyspace "shop", and not for keyspace "bank"`)
	stores.setDown('0', false)
	p = startOn(t, disk, stores, in("shop"))
	p.emptied(t)
	p.Close()
	startOn(t, disk, stores, in("bank")).Close()
}

func TestTheWindowIsLimitedInRows(t *testing.T) {
	q, err := queue.Open(newDisk(), 4<<20)
	require.NoError(t, err)
	defer q.Close()
	require.NoError(t, q.Append(1, queue.Attempt{}, slices.Repeat([]Row{row("0", "v")}, windowRows+5)))
	s := &Spool{opts: Defaults(), queue: q, window: make(map[uint64]queue.Row)}
	s.machine = machine.New(s.opts.limits())
	require.NoError(t, s.fill())
	require.Len(t, s.window, windowRows)
	require.Len(t, s.unwindowed, 5)

	first := s.oldestRow().ID
	require.Zero(t, testing.AllocsPerRun(100, func() { s.oldestRow() }), "a status searches the window again")
	delete(s.window, first)
	require.Equal(t, first+1, s.oldestRow().ID)
}

func losersText(t testing.TB, p *process) string {
	t.Helper()
	f, err := p.disk.Open(queue.LosersFile)
	require.NoError(t, err)
	text, err := io.ReadAll(f)
	require.NoError(t, err)
	return string(text)
}

func TestReplay(t *testing.T) {
	stores := newFakeStores(1)
	stores.refuse = refuseBad
	stores.setDown('0', true)
	p := startOn(t, newDisk(), stores, nil)
	defer p.Close()
	p.connected(t)
	lose := func(rows ...Row) {
		require.NoError(t, p.keep(false, queue.Attempt{}, rows))
		require.NoError(t, p.Purge())
		p.emptied(t)
	}
	lose(row("0a", "first"), row("0b", "lost"), row("0c", "bad"), row("0\xff", "\xfe"))
	lose(row("0a", "second"))
	require.NotEmpty(t, p.Status().LosersFile)
	var lost []Loser
	for line := range strings.Lines(losersText(t, p)) {
		l, err := ParseLoser([]byte(line))
		require.NoError(t, err)
		lost = append(lost, l)
	}
	p.keeps(t, row("0b", "newer"))
	_, err := p.Replay(t.Context(), lost)
	require.ErrorIs(t, err, ErrWaiting)

	stores.mu.Lock()
	stores.last = stores.next() + 1<<30 // the next commits are in a later millisecond than the losers
	stores.mu.Unlock()
	stores.setDown('0', false)
	p.emptied(t)
	for _, want := range []Replayed{{Written: 2, Newer: 2, Refused: 1}, {Newer: 4, Refused: 1}} {
		done, err := p.Replay(t.Context(), lost)
		require.NoError(t, err)
		require.Contains(t, done.Refusal, "storage.max-key-size")
		done.Refusal = ""
		require.Equal(t, want, done)
	}
	for key, want := range map[string]string{"0a": "second", "0b": "newer", "0\xff": "\xfe"} {
		require.Len(t, stores.history(key), 1)
		require.Equal(t, want, stores.history(key)[0].value)
	}
}

func FuzzParseLoser(f *testing.F) {
	f.Add([]byte(`{"key":"a","value":"b","encoding":"text","spool":{"accepted":"2026-01-02T03:04:05Z"}}`))
	f.Add([]byte(`{"key":"a","value":"b","encoding":"text"}`))
	f.Add([]byte(`{"key":"/w==","value":7,"encoding":"base64","spool":{"accepted":"9999-01-02T03:04:05Z"}}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		if l, err := ParseLoser(line); err == nil {
			require.NotEmpty(t, l.Key)
			require.NotEmpty(t, l.Value)
			require.Positive(t, l.Accepted.UnixMilli())
		}
	})
}
