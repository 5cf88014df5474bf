package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/spool/queue"
)

func TestTheTimeOfALoserMayHaveASpace(t *testing.T) {
	parse := func(at string) (queue.Loser, error) {
		return queue.ParseLoser([]byte(`{"key":"k","value":"v","encoding":"text","spool":{"accepted":"` + at + `"}}`))
	}
	for _, at := range []string{"1970-01-01T00:00:01.5Z", "1970-01-01 01:00:01.5+01:00"} {
		loser, err := parse(at)
		require.NoError(t, err)
		require.Equal(t, timestamp.Compose(1500, 0), loser.Accepted)
	}
	_, err := parse("yesterday")
	require.ErrorContains(t, err, "the time of acceptance")
}
