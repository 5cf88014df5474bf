package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

func TestWhichCountsOfRegionsRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stint = 10 * time.Millisecond
		paced := false
		s := &Store{opts: Options{Paced: func() bool { return paced }}}
		restFactor := func(pace snapfile.Pace) int {
			require.NoError(t, pace(paceStep))
			time.Sleep(stint) // on the clock of the bubble
			began := time.Now()
			require.NoError(t, pace(paceStep))
			return int(time.Since(began) / stint)
		}
		urgent := s.paceOf(machine.MeasureRegion{})
		require.Zero(t, restFactor(urgent))
		paced = true
		require.Equal(t, urgentRestFactor, restFactor(urgent))
		require.Nil(t, s.paceOf(machine.MeasureRegion{Half: true}))
	})
	require.Equal(t, backgroundRestFactor, restFactorOf(machine.MeasureRegion{Background: true}))
	require.Equal(t, urgentRestFactor, restFactorOf(machine.MeasureRegion{Background: true, Exact: true}))
}
