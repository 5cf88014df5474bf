package fair

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFullQueueRefusesThoseWhoFilledIt(t *testing.T) {
	l := Limit[int]{Max: 1024}
	var places []Place[int]
	fill := func(owner int) (taken int) {
		for ; ; taken++ {
			p, ok := l.Take(len(places), func() int { return owner })
			if !ok {
				return taken
			}
			places = append(places, p)
		}
	}
	require.Equal(t, 1024, fill(0))
	require.Equal(t, 65, fill(1))
	require.Zero(t, fill(0))
	for owner := 2; owner < 300; owner++ {
		require.Positive(t, fill(owner))
	}
	for owner := 300; owner < 2000; owner++ {
		fill(owner)
	}
	require.Len(t, places, 2048)
	for i := range places {
		places[i].Leave()
		places[i].Leave()
	}
	require.Empty(t, l.counted)
}
