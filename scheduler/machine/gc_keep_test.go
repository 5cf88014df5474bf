package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestAnAdministratorSetsTheLifeTime(t *testing.T) {
	d, m := collecting(t)
	s, err := m.SetLifeTime(time.Hour)
	d.save(t, s, err)
	require.Equal(t, time.Hour, d.load(t, now()).LifeTime(), "the next leader")
	at := later(5 * time.Minute)
	s, err = m.AdvanceGC(at)
	d.save(t, s, err)
	require.Equal(t, timestampAt(at.Wall.Add(-time.Hour)), m.TxnSafePoint())

	for _, wrong := range []time.Duration{-time.Hour, time.Second, maxLifeTime + 1} {
		_, err = m.SetLifeTime(wrong)
		require.ErrorContains(t, err, "from a minute to 365 days")
	}
	m.collector = new(api.Collector)
	_, err = m.SetLifeTime(time.Hour)
	require.ErrorContains(t, err, "a client runs gc")
	m.finished = feature.LifeTime.Level - 1
	_, err = m.SetLifeTime(time.Hour)
	require.ErrorContains(t, err, "upgrade finish")

	s, err = m.SetLifeTime(0)
	d.save(t, s, err)
	require.Equal(t, 5*time.Minute, m.LifeTime())
	require.NotContains(t, d, lifeTimeKey)
}
