//go:build e2e

package storage

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

// dialer records all addresses, and refuses all except those of the test's own servers.
type dialer struct {
	own   []string
	mu    sync.Mutex
	asked []string
}

func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d.mu.Lock()
	d.asked = append(d.asked, address)
	d.mu.Unlock()
	if !slices.Contains(d.own, "http://"+address) {
		return nil, errors.New("the test refuses " + address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

func TestNothingIsDialledWithoutCredentials(t *testing.T) {
	server, d := s3test.Start(t), new(dialer)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	for _, shared := range []string{"", "[default]\nregion = x\n", "[default]\nmarked-secret\n"} {
		if shared != "" {
			require.NoError(t, os.WriteFile(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), []byte(shared), 0o600))
		}
		_, err := Open(server.URL("p"), Options{Dial: d.dial})
		for _, tried := range []string{"AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", `"default"`, "credentials=instance"} {
			require.ErrorContains(t, err, tried)
		}
		require.NotContains(t, err.Error(), "marked")
	}
	require.Empty(t, d.asked)
}

// Each source is used once the earlier ones are not set. The services are mocks, whose credentials have
// always expired, so that each request asks again.
func TestSourcesOfCredentials(t *testing.T) {
	server := s3test.Start(t)
	var issued atomic.Int64
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const expired = "2001-01-01T00:00:00Z"
		switch {
		case r.FormValue("WebIdentityToken") == "token":
			_, _ = fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>WEB%d</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
<Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
				issued.Add(1), expired)
		case strings.HasSuffix(r.URL.Path, "/role"):
			_, _ = fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "ROLE", "SecretAccessKey": "s", "Expiration": %q}`, expired)
		default: // the session's token, and the list of roles
			_, _ = fmt.Fprint(w, "role")
		}
	}))
	defer mock.Close()
	d := &dialer{own: []string{server.Endpoint, mock.URL}}
	var signed atomic.Value
	server.Inject(func(r *http.Request) s3test.Fault {
		signed.Store(r.Header.Get("Authorization"))
		return s3test.None
	})
	place := func(parameters string) *Place {
		return open(t, server.URL("p")+parameters, Options{Dial: d.dial, Patience: time.Nanosecond})
	}
	uses := func(p *Place, key string) {
		require.Empty(t, names(t, p.List))
		require.Contains(t, signed.Load(), "Credential="+key+"/")
	}
	token := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(token, []byte("\ufefftoken\r\n"), 0o600))
	shared := "[backup]\naws_access_key_id = SHARED\naws_secret_access_key = s\n"
	require.NoError(t, os.WriteFile(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), []byte(shared), 0o600))
	t.Setenv("AWS_PROFILE", "backup")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	t.Setenv("AWS_ENDPOINT_URL_STS", mock.URL)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", mock.URL)

	uses(place(""), s3test.AccessKey)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	web := place("")
	uses(web, "WEB1")
	uses(web, "WEB2")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")
	uses(place(""), "SHARED")
	uses(place("&credentials=instance"), "ROLE")
	for _, address := range d.asked {
		require.Contains(t, d.own, "http://"+address)
	}
}
