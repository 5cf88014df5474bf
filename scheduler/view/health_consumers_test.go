package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func TestHealthNamesAConsumerBeforeItsHoldEnds(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l := leader{c}
	_, save, err := c.Term.CreateKeyspace(api.NewKeyspace{Name: "shop"}, l.Now())
	require.NoError(t, c.Save(save, err))
	headline := func(lag time.Duration) string {
		h := api.Hold{Name: "mailer", Position: l.Now().Timestamp - timestamp.Span(lag), HoldSeconds: 3600}
		require.NoError(t, c.Save(c.Term.HoldChanges("DEFAULT", h, l.Now())))
		return view.Examine(l, nil).Headline
	}
	require.NotContains(t, headline(29*time.Minute), "consumer")
	require.Contains(t, headline(31*time.Minute), `consumer "mailer" in keyspace "DEFAULT" has used more than half`)
	require.Contains(t, headline(61*time.Minute), `the hold of consumer "mailer" in keyspace "DEFAULT" has ended`)
}
