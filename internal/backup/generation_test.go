package backup

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/backup/storage"
	"github.com/shoal-kv/shoal/watch"
)

// testSchedule is the place of a schedule of cluster 7.
type testSchedule struct {
	t     *testing.T
	place *storage.Place
	all   []Generation
}

func newSchedule(t *testing.T) *testSchedule {
	return &testSchedule{t: t, place: placeOf(t, t.TempDir())}
}

// add writes a generation without rows, and returns its log.
func (s *testSchedule) add(ts uint64, checked bool) *testLog {
	g, m := Generation{Cluster: 7, Timestamp: ts, Complete: true, Checked: checked}, sample()
	s.all, m.Timestamp, m.Ended, m.place = append(s.all, g), ts, time.Unix(2, 0), s.place.Sub(g.Name())
	for _, f := range m.Files {
		require.NoError(s.t, m.place.Put(s.t.Context(), f.Name, nil))
	}
	text, err := seal(m)
	require.NoError(s.t, err)
	require.NoError(s.t, m.place.Put(s.t.Context(), ManifestName, text))
	return &testLog{s.t, m}
}

func (s *testSchedule) choose(ts uint64) Choice {
	c, err := Choose(s.t.Context(), s.place, s.all, Moment{Timestamp: ts}, Selection{})
	require.NoError(s.t, err)
	return c
}

// The end of an older log is never taken for the latest moment because the newer log is damaged or has a gap.
func TestLatestIsNoEarlierMoment(t *testing.T) {
	s := newSchedule(t)
	older, newer := s.add(10, true), s.add(100, true)
	older.chunk("a", 10, 1, 120)
	first := newer.chunk("b", 100, 1, 150)
	newer.chunk("b", 100, 2, 200)
	require.NoError(t, os.Remove(first))
	require.ErrorContains(t, s.choose(Latest).Changes.Damage(), "is missing")
	require.EqualValues(t, 10, s.choose(120).From)

	newer.chunk("b", 100, 1, 150, gapRow(&watch.Gap{After: 110, Cause: "a bulk load"}))
	require.NotNil(t, s.choose(Latest).Gap(200, Selection{}))

	older.chunk("a", 10, 2, 200)
	require.EqualValues(t, 10, s.choose(Latest).From, "it reaches as far, without a gap")
}

// The newest generation has no log yet, and the one before has later changes behind a gap.
func TestLatestBehindAGap(t *testing.T) {
	s := newSchedule(t)
	older := s.add(10, true)
	s.add(100, false)
	older.chunk("a", 10, 1, 300, gapRow(&watch.Gap{After: 250, Cause: "a bulk load"}))
	require.EqualValues(t, 250, s.choose(Latest).Gap(300, Selection{}).After, "the restore is refused, and names this moment")

	older.chunk("a", 10, 1, 300, gapRow(&watch.Gap{After: 50, Cause: "a bulk load"}))
	require.EqualValues(t, 100, s.choose(Latest).From)
	require.Contains(t, s.choose(Latest).Warning, "behind a gap or damage")
}

// Until a generation is good, the log of the one before saves the changes of grants.
func TestSettingsOfTheRunningLogCount(t *testing.T) {
	s := newSchedule(t)
	s.add(10, true)
	s.add(100, true)
	s.add(200, false)
	var newest []uint64
	for _, m := range s.choose(10).Newest {
		newest = append(newest, m.Timestamp)
	}
	require.Equal(t, []uint64{200, 100}, newest)
}

func TestOnlyItsOwnClusterSupersedesAGeneration(t *testing.T) {
	all := []Generation{
		{Cluster: 1, Timestamp: 10, Complete: true},
		{Cluster: 1, Timestamp: 20, Complete: true},
		{Cluster: 1, Timestamp: 30},
		{Cluster: 2, Timestamp: 40, Complete: true},
	}
	require.True(t, all[0].Superseded(all))
	require.False(t, all[1].Superseded(all), "the later ones are incomplete, or of another cluster")
	require.False(t, all[3].Superseded(all))
}
