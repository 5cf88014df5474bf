package feature

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
)

func TestOn(t *testing.T) {
	message, written := Feature{Name: "message", Level: 2}, Feature{Name: "written", Level: 2, Closing: true}
	for _, c := range []struct {
		cluster          registration.Cluster
		message, written bool
	}{
		{registration.Cluster{}, false, false}, // the scheduler has not answered yet
		{registration.Cluster{Known: 1, Finished: 1}, false, false},
		{registration.Cluster{Known: 2, Finished: 1}, true, false},
		{registration.Cluster{Known: 2, Finished: 2}, true, true},
		{registration.Cluster{Known: 3, Finished: 2}, true, true},
		{registration.Cluster{Known: 1, Finished: 2}, false, false},
	} {
		require.Equal(t, c.message, message.On(c.cluster), "%+v", c.cluster)
		require.Equal(t, c.written, written.On(c.cluster), "%+v", c.cluster)
	}
}
