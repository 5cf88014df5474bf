package backup

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
)

func TestPlaintextBackupOfEncryptedStoresIsRefused(t *testing.T) {
	for method, refused := range map[string]bool{"plaintext": false, "aes256-ctr": true} {
		scheduler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = fmt.Fprintf(w, `{"count": 1, "stores": [{"status": {"encryption": {"method": %q}}}]}`, method)
		}))
		pd, err := pdapi.New(strings.TrimPrefix(scheduler.URL, "http://"))
		require.NoError(t, err)
		c, place := &Cluster{pd: pd}, placeOf(t, t.TempDir())
		require.NoError(t, c.checkPlaintext(t.Context(), place, true))
		require.Equal(t, refused, errors.As(c.checkPlaintext(t.Context(), place, false), new(misuseError)), method)
		if refused {
			running := following{Cluster: c, log: &Changes{m: &Manifest{place: place}}}
			running.State = func(LogState) {}
			require.ErrorContains(t, running.tend(t.Context()), "would be plaintext")
		}
		scheduler.Close()
	}
}
