package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/services/backup/storage"
	"github.com/shoal-kv/shoal/watch"
)

// epoch is added to the timestamps of test generations.
const epoch uint64 = leastTimestamp

// testSchedule is the place of a schedule of cluster 7.
type testSchedule struct {
	t     *testing.T
	place *storage.Place
}

func newSchedule(t *testing.T) *testSchedule {
	return &testSchedule{t: t, place: placeOf(t, t.TempDir())}
}

// add writes a generation with the rows of a sample, and returns its log.
func (s *testSchedule) add(ts uint64, checked bool) *testLog {
	ctx, m := s.t.Context(), mustOpen(s.t, samples+"transactional")[0]
	m.Cluster, m.Timestamp, m.place = 7, ts, s.place.Sub(fmt.Sprint("7-", ts))
	for _, f := range m.Files {
		rows, err := os.ReadFile(filepath.Join(samples, "transactional", f.Name))
		require.NoError(s.t, err)
		require.NoError(s.t, m.place.Put(ctx, f.Name, rows))
	}
	text, err := seal(m)
	require.NoError(s.t, err)
	require.NoError(s.t, m.place.Put(ctx, ManifestName, text))
	require.NoError(s.t, (&Settings{Cluster: 7, Timestamp: ts}).write(ctx, m.place, settingsName))
	if checked {
		require.NoError(s.t, m.place.Put(ctx, checkedMark, nil))
	}
	return &testLog{s.t, m}
}

func (s *testSchedule) catalog() *Catalog {
	c, err := OpenCatalog(s.t.Context(), s.place, 0)
	require.NoError(s.t, err)
	return c
}

// chooses requires that a moment is restored from a generation, and returns those that are passed over.
func (s *testSchedule) chooses(ts, generation uint64) string {
	s.t.Helper()
	catalog, r := s.catalog(), Request{Moment: Moment{Timestamp: ts}}
	c, err := catalog.Choose(s.t.Context(), r, func(string) {})
	require.NoError(s.t, err)
	require.Equal(s.t, generation, c.Base.Timestamp)
	return fmt.Sprint(catalog.PassedOver(c, r))
}

// refuses requires that the latest moment is refused, and that a generation has the advised moment.
func (s *testSchedule) refuses(why string, until, generation uint64) {
	s.t.Helper()
	_, err := s.catalog().Choose(s.t.Context(), Request{Moment: Moment{Timestamp: Latest}}, func(string) {})
	require.ErrorContains(s.t, err, why)
	require.ErrorContains(s.t, err, fmt.Sprint("--until ", until))
	s.chooses(until, generation)
}

func flip(t *testing.T, path string, at int) {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	data[at] ^= 1
	require.NoError(t, os.WriteFile(path, data, 0o600))
}

// The end of an older log is never taken for the latest moment because the newer log is damaged or has a gap.
func TestLatestIsNoEarlierMoment(t *testing.T) {
	s := newSchedule(t)
	older, newer := s.add(epoch+10, true), s.add(epoch+100, true)
	older.chunk("a", epoch+10, 1, epoch+120)
	first := newer.chunk("b", epoch+100, 1, epoch+150)
	newer.chunk("b", epoch+100, 2, epoch+200)
	flip(t, first, 20)
	s.refuses("its checksum is wrong", epoch+120, epoch+10)
	require.NoError(t, os.Remove(first))
	s.refuses("is missing", epoch+120, epoch+10)
	newer.chunk("b", epoch+100, 1, epoch+150, gapRow(&watch.Gap{After: epoch + 130, Cause: "a bulk load"}))
	s.refuses("--allow-gaps", epoch+130, epoch+100)
	older.chunk("a", epoch+10, 2, epoch+200)
	require.Contains(t, s.chooses(Latest, epoch+10), "a bulk load")
}

func TestLostManifestIsNoUnfinishedGeneration(t *testing.T) {
	s := newSchedule(t)
	older, newer := s.add(epoch+10, true), s.add(epoch+100, true)
	older.chunk("a", epoch+10, 1, epoch+90)
	require.NoError(t, os.Remove(newer.m.place.Path(ManifestName)))
	s.refuses("backup.json is missing", epoch+90, epoch+10)
	require.NoError(t, os.Remove(newer.m.place.Path(checkedMark)))
	require.Contains(t, s.chooses(Latest, epoch+10), "it is unfinished")
	older.chunk("a", epoch+10, 2, epoch+120)
	newer.chunk("b", epoch+100, 1, epoch+150)
	s.refuses("backup.json is missing", epoch+120, epoch+10)
}

func TestGenerationThatFailsItsCheckIsNotChosen(t *testing.T) {
	s := newSchedule(t)
	older, newer := s.add(epoch+10, true), s.add(epoch+100, false)
	s.chooses(Latest, epoch+100)
	flip(t, newer.m.place.Path("000001.snap"), 60)
	s.refuses("000001.snap", epoch+10, epoch+10)
	older.chunk("a", epoch+10, 1, epoch+100)
	require.Contains(t, s.chooses(Latest, epoch+10), "000001.snap")
}

// Until a generation is good, the one before gets the changes of grants. They outlast its manifest.
func TestSettingsOfTheRunningLogCount(t *testing.T) {
	s, revoked := newSchedule(t), &Settings{Cluster: 7, Timestamp: epoch + 250}
	s.add(epoch+10, true)
	running := s.add(epoch+100, true).m.place
	s.add(epoch+200, false)
	require.NoError(t, revoked.write(t.Context(), running, revoked.copyName()))
	for range 2 {
		newest, err := s.catalog().Settings(t.Context(), 7)
		require.NoError(t, err)
		require.Equal(t, revoked.Timestamp, newest.Timestamp)
		require.NoError(t, os.RemoveAll(running.Path(ManifestName)))
	}
}

func TestServiceRefusesThePlaceOfAnother(t *testing.T) {
	dir := t.TempDir()
	withNewKey := func() *storage.Place {
		file := filepath.Join(t.TempDir(), "key")
		require.NoError(t, storage.NewKey(file))
		keys, err := storage.ReadKeys(file)
		require.NoError(t, err)
		place, err := storage.Open(dir, storage.Options{Keys: keys})
		require.NoError(t, err)
		return place
	}
	check := func(place *storage.Place, cluster uint64, keyspace string) error {
		_, err := checkPlace(t.Context(), place, cluster, keyspace)
		return err
	}
	plain, right, other := placeOf(t, dir), withNewKey(), withNewKey()
	(&testSchedule{t, plain}).add(epoch+1, true)
	require.NoError(t, check(right, 7, ""), "a service may begin to encrypt")
	m := (&testSchedule{t, right}).add(epoch+2, true).m
	require.NoError(t, check(right, 7, ""))
	require.NoError(t, check(other, 8, ""), "another cluster may have another key")
	for _, err := range []error{check(plain, 7, ""), check(plain, 8, ""), check(other, 7, ""), check(right, 7, "shop")} {
		require.ErrorAs(t, err, new(misuseError))
	}
	flip(t, m.place.Path(ManifestName), len("age-encryption.org/v1\n-> X"))
	require.NoError(t, check(right, 7, ""), "a damaged header is no wrong key")
}
