package registration

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/tag"
)

func TestRoundTrip(t *testing.T) {
	store := Store{Starts: []uint64{7, 1<<64 - 1}, Progress: 12, Level: 3, TTL: true}
	got, err := Decode[Store]([]string{Encode(store)})
	require.NoError(t, err)
	require.Equal(t, store, got)
	require.Equal(t, uint64(1<<64-1), got.Start())

	cluster, err := Decode[Cluster]([]string{Encode(Cluster{Known: 2, Finished: 1})})
	require.NoError(t, err)
	require.Equal(t, Cluster{Known: 2, Finished: 1}, cluster)
}

func TestAPeerOfAnEarlierReleaseSendsNothing(t *testing.T) {
	got, err := Decode[Store](nil)
	require.NoError(t, err)
	require.Zero(t, got)
	require.Zero(t, got.Start())
}

func TestFieldsOfALaterReleaseAreIgnored(t *testing.T) {
	got, err := Decode[Store]([]string{`{"level":4,"colour":"red"}`})
	require.NoError(t, err)
	require.Equal(t, Store{Level: 4}, got)
}

func TestLongTagsDoNotCostAHeartbeatItsActivity(t *testing.T) {
	long := tag.Count{Tag: strings.Repeat("<", tag.MaxSize)} // JSON needs six bytes for each
	k := ContendedKey{Losers: tag.Frequent{long, long, long}, Winners: tag.Frequent{long, long, long}}
	a := &Activity{Conflicts: 1, Contended: slices.Repeat([]ContendedKey{k}, MaxContended)}
	got, err := Decode[Store]([]string{Store{Activity: a}.Header()})
	require.NoError(t, err)
	require.NotEmpty(t, got.Activity.Contended)
}

func TestScansThatStopAtDifferentRowsShareASum(t *testing.T) {
	var c Contention
	for _, r := range [][2]string{{"a/", "a/1\x00"}, {"a/", "a/2\x00"}, {"b/1", "b0"}, {"b/2", "b0"}} {
		c.Add(ContendedKey{Key: []byte(r[0]), Range: &keyrange.Range{Start: []byte(r[0]), End: []byte(r[1])}, Conflicts: 1})
	}
	c.Add(ContendedKey{Key: []byte("a/"), Conflicts: 1})
	var sums []uint64
	for _, k := range c.Take(10) {
		sums = append(sums, k.Conflicts)
	}
	require.Equal(t, []uint64{2, 2, 1}, sums)
}

func FuzzDecode(f *testing.F) {
	f.Add(Encode(Store{Starts: []uint64{1}}))
	f.Add("{")
	f.Fuzz(func(t *testing.T, value string) {
		if s, err := Decode[Store]([]string{value}); err == nil {
			again, err := Decode[Store]([]string{Encode(s)})
			require.NoError(t, err)
			require.Equal(t, s.Start(), again.Start())
		}
	})
}
