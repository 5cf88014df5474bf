package backup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
)

func TestPlaintextBackupOfEncryptedStoresWarns(t *testing.T) {
	for method, warnings := range map[string]int{"plaintext": 0, "aes256-ctr": 1} {
		scheduler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = fmt.Fprintf(w, `{"count": 1, "stores": [{"status": {"encryption": {"method": %q}}}]}`, method)
		}))
		pd, err := pdapi.New(strings.TrimPrefix(scheduler.URL, "http://"))
		require.NoError(t, err)
		(&Cluster{pd: pd}).warnOfPlaintext(t.Context(), func(string) { warnings-- })
		scheduler.Close()
		require.Zero(t, warnings, method)
	}
}
