package process

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

// Ask reads a page from the first scheduler that returns it.
func (c *Cluster) Ask(path string, into any) bool {
	for _, pd := range c.pd {
		if c.Get("http://"+pd+path, into) {
			return true
		}
	}
	return false
}

// Get reads JSON. It returns false without a valid answer.
func (c *Cluster) Get(url string, into any) bool {
	body, ok := c.get(url)
	return ok && json.Unmarshal(body, into) == nil
}

// Page returns a page of the first scheduler.
func (c *Cluster) Page(path string) string {
	c.t.Helper()
	body, ok := c.get("http://" + c.pd[0] + path)
	require.True(c.t, ok, path)
	return string(body)
}

func (c *Cluster) get(url string) ([]byte, bool) {
	body, code := c.request(2*time.Second, http.MethodGet, url, "")
	return body, code == http.StatusOK
}

// Request sends an HTTP request with the certificate of the test. The code is 0 if there is no answer.
func (c *Cluster) Request(method, url, body string) (answer []byte, code int) {
	return c.request(10*time.Second, method, url, body)
}

func (c *Cluster) request(timeout time.Duration, method, url, body string) ([]byte, int) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.security.URL(url), strings.NewReader(body))
	require.NoError(c.t, err)
	res, err := c.http.Do(req)
	if err != nil {
		return nil, 0
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, 0
	}
	return answer, res.StatusCode
}
