package rawclient

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	textlog "github.com/pingcap/log"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

func TestNoCluster(t *testing.T) {
	answer := `{"count":0,"stores":[]}`
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_,
			_ = io.WriteString(w, answer)
	}))
	_, err := Open(t.Context(), s.URL, rpc.Files{}, false)
	require.ErrorContains(t, err, "has no stores; start one with `shoal store --pd "+s.URL+"`")
	s.Close()
	_, err = Open(t.Context(), s.URL, rpc.Files{}, false)
	var unreachable *pdapi.UnreachableError
	require.ErrorAs(t, err, &unreachable)
	require.ErrorContains(t, err, "is it running")
	_, err = Open(t.Context(), "here", rpc.Files{}, false)
	require.ErrorContains(t, err, "must be host:port")
}

// TestTheClientDoesNotEndTheProcess checks the case in which another cluster answers than before, which the
// client logs as fatal.
func TestTheClientDoesNotEndTheProcess(t *testing.T) {
	for _, verbose := range []bool{false, true} {
		require.NoError(t, setClientLog(verbose))
		textlog.L().Fatal("critical error")
	}
}

func TestFilesThatTheLibraryCannotRead(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("spool")
	require.NoError(t, err)
	ca, err := os.ReadFile(files.CA)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(files.CA, append([]byte("\ufeff"), ca...), 0o600))
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	c, err := client.New(client.Options{PD: s.Listener.Addr().String(), Files: files})
	require.NoError(t, err)
	defer c.Close()
	_, err = Txn(t.Context(), c, "")
	require.ErrorContains(t, err, "without a byte-order mark")
}
