package playground

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

// The bare address of a scheduler shows its dashboard.
func TestTheFrontPage(t *testing.T) {
	r := start(t, "", inside(nil))
	res, err := http.Get("http://" + r.waitFor(`(?m)^ready: (\S+)$`)[1])
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)
	require.Equal(t, "/dashboard", res.Request.URL.Path)
	http.DefaultClient.CloseIdleConnections()
	r.stop()
}
