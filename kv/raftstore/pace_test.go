package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

func TestWhichCountsOfRegionsRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paced := false
		s := &Store{opts: Options{Paced: func() bool { return paced }}}
		pace := s.paceOf(machine.MeasureRegion{})
		rests := func() bool {
			require.NoError(t, pace(paceStep))
			time.Sleep(time.Second) // on the clock of the bubble
			began := time.Now()
			require.NoError(t, pace(paceStep))
			return time.Since(began) > 0
		}
		require.False(t, rests())
		paced = true
		require.True(t, rests())
		require.Nil(t, s.paceOf(machine.MeasureRegion{Half: true}))
	})
}
