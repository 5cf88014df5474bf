package history

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// epoch is the beginning of a chunk in all tiers.
var epoch = time.UnixMilli(200_000 * chunkSteps * 5 * minute)

func at(seconds float64) time.Time { return epoch.Add(time.Duration(seconds * float64(time.Second))) }

// store sends heartbeats. Its reads take 0.8 to 1.6 ms, unless bucket is changed.
type store struct {
	h         *History
	id, start uint64
	bucket    int
	total     registration.Activity
}

func newStore(h *History, id uint64) *store { return &store{h: h, id: id, bucket: 5} }

// beat reports that the store has served rate reads per second up to a time, and used half a processor.
func (s *store) beat(seconds, rate float64) {
	passed := at(seconds).Sub(epoch) - s.total.Uptime
	s.total.Uptime += passed
	s.total.CPU += passed / 2
	s.total.Reads[s.bucket] += uint64(math.Round(rate * passed.Seconds()))
	a := s.total
	s.h.Add(Report{At: at(seconds), Store: s.id, Start: s.start, Disk: 1000, Activity: &a})
}

func (s *store) run(from, to, rate float64) {
	for t := from; t <= to; t += 10 {
		s.beat(t, rate)
	}
}

func charts(h *History, now, from, to float64) *Charts {
	return h.Charts(at(now), Query{From: at(from), To: at(to)})
}

func encoded(t *testing.T, v any) string {
	text, err := json.Marshal(v)
	require.NoError(t, err)
	return string(text)
}

// Heartbeats that are out of step, late or repeated give a steady rate, also in the latest step.
func TestSteadyRate(t *testing.T) {
	var h History
	a, b := newStore(&h, 1), newStore(&h, 2)
	for _, seconds := range []float64{0, 9.9, 20.1, 20.1, 29.9, 50.1, 59.9} {
		a.beat(seconds, 100)
	}
	b.beat(0, 0)
	b.run(3, 53, 300)
	c := charts(&h, 62.5, 0, 62.5)
	require.JSONEq(t, `[400,400,400,400,400,400]`, encoded(t, c.Series["reads"]))
	require.JSONEq(t, `[0.5,0.5,0.5,0.5,0.5,0.5]`, encoded(t, c.Series["cpu"]))
	require.JSONEq(t, `[2000,2000,2000,2000,2000,2000]`, encoded(t, c.Series["disk"]))
	require.JSONEq(t, `[null,null,null,null,null,null]`, encoded(t, c.Series["write_p99"]))
	one := h.Charts(at(62.5), Query{From: at(0), To: at(19), Store: 2})
	require.JSONEq(t, `[300,300]`, encoded(t, one.Series["reads"]))
}

// One request in 50 is slow, all on one store. The p99 of the cluster is among them, which no average of the
// stores' percentiles shows.
func TestPercentilesOfMergedHistograms(t *testing.T) {
	var h History
	fast, slow := newStore(&h, 1), newStore(&h, 2)
	slow.bucket = 14 // 409.6 to 819.2 ms
	fast.run(0, 10, 980)
	slow.run(0, 10, 20)
	c := charts(&h, 30, 0, 9)
	require.InDelta(t, 0.6144, c.Series["read_p99"][0], 1e-9)
	require.InDelta(t, 0.0008+0.0008*500/980, c.Series["read_p50"][0], 1e-9)
	require.Equal(t, []Lane{{1, "u"}, {2, "s"}}, c.Lanes)
}

func TestMissingIsNotZero(t *testing.T) {
	var h History
	s := newStore(&h, 1)
	s.run(0, 20, 100)
	h.Silent(1, at(20), at(45))
	s.start, s.total.Reads = 2, registration.Histogram{} // a restart
	s.run(50, 70, 0)
	for seconds := 0.0; seconds <= 70; seconds += 10 {
		h.Add(Report{At: at(seconds), Store: 2, Disk: 7})
	}
	c := charts(&h, 90, 0, 69)
	require.JSONEq(t, `[100,100,null,null,null,0,0]`, encoded(t, c.Series["reads"]))
	require.JSONEq(t, `[null,null,null,null,null,null,null]`, encoded(t, c.ByStore["requests"][1].Values))
	require.JSONEq(t, `[7,7,7,7,7,7,7]`, encoded(t, c.ByStore["disk"][1].Values))
	require.Equal(t, []Lane{{1, "uuxxxuu"}, {2, "nnnnnnn"}}, c.Lanes)
	require.Equal(t, []uint64{2}, c.Uncounted)
}

// A range that is too old, or that not all stores have reported yet, must not get the numbers of another
// time.
func TestRangeOutsideOfTheRecordedTime(t *testing.T) {
	var h History
	newStore(&h, 1).run(0, 60, 100)
	for _, c := range []*Charts{charts(&h, 60, 50, 60), charts(&h, 60, 1e9, 2e9), charts(&h, 25*3600, 0, 60)} {
		require.Zero(t, c.Steps)
		require.Empty(t, c.Lanes)
		require.JSONEq(t, `[]`, encoded(t, c.Series["reads"]))
	}
}

func TestTiersAndExpiry(t *testing.T) {
	var h History
	const end = 30 * 3600
	s := newStore(&h, 1)
	s.run(0, end, 100)
	h.Expire(at(end))
	for span, step := range map[float64]int64{3600: 10 * second, 6 * 3600: minute, 48 * 3600: 5 * minute} {
		c := charts(&h, end, end-span, end)
		require.Equal(t, step, c.Step)
		require.InDelta(t, min(span*second, 24*hour), int64(c.Steps)*step, float64(step))
		require.InDelta(t, 100, slices.Min(c.Series["reads"]), 0.01)
		require.InDelta(t, 100, slices.Max(c.Series["reads"]), 0.01)
	}
	require.LessOrEqual(t, len(h.chunks), mostChunks())
	h.Expire(at(end + 27*3600))
	require.Empty(t, h.chunks)
}

func mostChunks() (n int) {
	for _, t := range tiers {
		n += int(t.span/t.step/chunkSteps) + 2
	}
	return n
}

func TestManyStoresShowTheWorst(t *testing.T) {
	var h History
	for id := uint64(1); id <= 20; id++ {
		newStore(&h, id).run(0, 10, float64(id))
	}
	h.Silent(17, at(10), at(20))
	c := charts(&h, 40, 0, 19)
	require.Equal(t, 20, c.Stores)
	require.Len(t, c.Lanes, shownStores)
	require.Equal(t, Lane{17, "ux"}, c.Lanes[shownStores-1])
	require.EqualValues(t, 13, c.ByStore["requests"][0].Store)
	require.InDelta(t, 210, c.Series["requests"][0], 1e-9)
}

// After a split, the older sample's traffic is divided among the new rows. A step keeps its busiest sample.
func TestHeatMap(t *testing.T) {
	var h History
	h.Sample(at(1), []Range{{Read: 100}, {Start: "m", Write: 60}})
	h.Sample(at(6), []Range{{Read: 1}, {Start: "m"}})
	h.Sample(at(21), []Range{{Read: 999}})
	h.Sample(at(26), []Range{{Read: 5}, {Start: "m", Unavailable: true}, {Start: "t", Write: 9}})
	require.Equal(t, HeatMap{Start: []string{"", "6d", "74"}, Columns: []*Column{
		{Read: []uint64{100, 0, 0}, Write: []uint64{0, 30, 30}, Spans: [][4]uint64{{1, 3, 0, 60}}},
		nil,
		{Read: []uint64{5, 0, 0}, Write: []uint64{0, 0, 9}, Unavailable: []int{1}},
	}}, h.Charts(at(200), Query{From: at(0), To: at(29)}).Heat)
}

func TestSlowRequestsClientsAndEvents(t *testing.T) {
	var h History
	a, b := newStore(&h, 1), newStore(&h, 2)
	app := usage.Client{Certificate: "app"}
	a.total.Clients = []registration.ClientRate{{Client: app, Reads: 5, Processors: 1}, {Processors: 1.5}}
	b.total.Clients = []registration.ClientRate{{Client: app, Reads: 7, Processors: 1}}
	a.total.Slow = []registration.SlowRequest{
		{Client: app, Ended: 3 * time.Second, Took: time.Second},
		{Client: app, Ended: 4 * time.Second, Took: 2 * time.Second, Region: 9},
	}
	a.run(0, 20, 1)
	b.run(0, 20, 1)
	require.Equal(t, []registration.ClientRate{{Client: app, Reads: 12, Processors: 2}}, h.Clients(at(25), 1))
	require.Empty(t, h.Clients(at(60), 1))
	for range 2 {
		for i := range int64(chunkEvents + 5) {
			h.Note(Event{ID: uint64(i), First: epoch.UnixMilli() + i})
		}
	}
	c := charts(&h, 40, 0, 40)
	require.Equal(t, []SlowRequest{{Client: app, At: at(4).UnixMilli(), Store: 1, Region: 9, Took: 2}}, c.Slow)
	require.Len(t, c.Events, chunkEvents)
	require.EqualValues(t, 5, c.Events[0].ID)
}

// prefix is a Sealer that only marks its files.
type prefix string

func (p prefix) Seal(b []byte, _ string) []byte { return append([]byte(p), b...) }

func (p prefix) Open(b []byte, _ string) ([]byte, error) { return bytes.TrimPrefix(b, []byte(p)), nil }

func saved(t testing.TB) (*History, Dir) {
	h, d := new(History), Dir{filepath.Join(t.TempDir(), "history"), prefix("")}
	newStore(h, 1).run(0, 400, 100)
	h.Sample(at(5), []Range{{Read: 1}, {Start: "\xffkey", Write: 2}})
	h.Note(Event{First: at(7).UnixMilli(), Text: "is down"})
	require.NoError(t, h.Save(d))
	return h, d
}

func reload(t *testing.T, d Dir) *History {
	h := new(History)
	require.NoError(t, h.Load(d))
	return h
}

func TestFiles(t *testing.T) {
	h, d := saved(t)
	require.JSONEq(t, encoded(t, charts(h, 420, 0, 420)), encoded(t, charts(reload(t, d), 420, 0, 420)))
	require.Empty(t, h.changed(false))
	require.Empty(t, reload(t, d).changed(false))

	first := filepath.Join(d.Path, chunkID{0, epoch.UnixMilli() / tiers[0].step / chunkSteps}.name())
	d.Sealer = prefix("sealed")
	require.NoError(t, reload(t, d).Save(d))
	content, err := os.ReadFile(first)
	require.NoError(t, err)
	require.True(t, bytes.HasPrefix(content, []byte("sealed")), "turning encryption on rewrites the files")

	content[len(content)/2] ^= 1
	require.NoError(t, os.WriteFile(first, content, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(d.Path, ".0-1.chunk.partial-7"), nil, 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(d.Path, "lost+found"), 0o700))
	h = new(History)
	require.ErrorContains(t, h.Load(d), first)
	reads := charts(h, 420, 290, 309).Series["reads"]
	require.JSONEq(t, `[null,100]`, encoded(t, reads), "only the damaged chunk is lost")

	require.NoError(t, d.Expire(at(48*3600)))
	left, err := os.ReadDir(d.Path)
	require.NoError(t, err)
	require.Equal(t, "[d lost+found/]", fmt.Sprint(left))
}

func TestRemovePlaintext(t *testing.T) {
	h, d := saved(t)
	d.Sealer = prefix("sealed")
	one := chunkID{coarsest, epoch.UnixMilli() / tiers[coarsest].step / chunkSteps}
	require.NoError(t, h.write(d, one, true))
	require.NoError(t, d.RemovePlaintext())
	require.Equal(t, []chunkID{one}, slices.Collect(maps.Keys(reload(t, d).chunks)))
	require.NoError(t, h.Save(d))
	require.Len(t, reload(t, d).chunks, len(h.chunks), "the next term saves what is still in memory")
}

func TestFailedSaveIsRepeated(t *testing.T) {
	h, d := new(History), Dir{filepath.Join(t.TempDir(), "history"), prefix("")}
	newStore(h, 1).run(0, 10, 100)
	require.NoError(t, os.WriteFile(d.Path, nil, 0o600))
	require.Error(t, h.Save(d))
	require.NoError(t, os.Remove(d.Path))
	require.NoError(t, h.Save(d))
	require.Len(t, reload(t, d).chunks, len(h.chunks))
}

func FuzzDecode(f *testing.F) {
	h, d := saved(f)
	for id := range h.chunks {
		content, err := os.ReadFile(filepath.Join(d.Path, id.name()))
		require.NoError(f, err)
		f.Add(content)
	}
	f.Fuzz(func(_ *testing.T, content []byte) {
		if c, err := decode(content); err == nil {
			h := History{chunks: map[chunkID]*chunk{{0, epoch.UnixMilli() / tiers[0].step / chunkSteps}: c}}
			charts(&h, 420, 0, 420)
		}
	})
}

func exported(t testing.TB, h *History) []byte {
	d := Dir{t.TempDir(), prefix("sealed")}
	require.NoError(t, h.Save(d))
	var archive bytes.Buffer
	require.NoError(t, Dir{Path: d.Path}.Export(&archive))
	return archive.Bytes()
}

// The leadership moves back and forth. Both schedulers then have all times, and count nothing twice.
func TestImport(t *testing.T) {
	first, _ := saved(t)
	first.Unavailable(2, at(20), at(25))
	second := new(History)
	newStore(second, 1).run(400, 600, 100)
	for _, move := range [][2]*History{{first, second}, {second, first}, {first, second}} {
		damaged, err := move[1].Import(bytes.NewReader(exported(t, move[0])), prefix("sealed"), at(600))
		require.NoError(t, err)
		require.Zero(t, damaged)
	}
	for _, now := range []float64{620, 2 * 3600, 20 * 3600} { // one for each tier
		c := charts(second, now, 0, 599)
		require.JSONEq(t, encoded(t, charts(first, now, 0, 599)), encoded(t, c))
		require.InDeltaSlice(t, slices.Repeat(Series{100}, c.Steps), c.Series["reads"], 0.01)
		require.Len(t, c.Events, 1)
		require.NotNil(t, c.Heat.Columns[0])
		require.EqualValues(t, 2, c.Series["unavailable"].peak())
	}

	archive := exported(t, second)
	_, err := new(History).Import(bytes.NewReader(archive[:550]), prefix("sealed"), at(600))
	require.Error(t, err)
	archive[550] ^= 1
	h := new(History)
	damaged, err := h.Import(bytes.NewReader(archive), prefix("sealed"), at(600))
	require.NoError(t, err)
	require.Equal(t, 1, damaged)
	require.Len(t, h.chunks, len(second.chunks)-1)
}

func FuzzImport(f *testing.F) {
	h, _ := saved(f)
	f.Add(exported(f, h))
	f.Fuzz(func(_ *testing.T, archive []byte) {
		var h History
		_, _ = h.Import(bytes.NewReader(archive), prefix("sealed"), at(420))
		charts(&h, 420, 0, 420)
	})
}
