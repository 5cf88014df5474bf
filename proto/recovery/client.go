package recovery

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/rpc"
)

// largestAnswer limits a store's answer, in bytes.
const largestAnswer = 256 << 20

// Replicas requests a store's replicas; status is the address of its status server.
func Replicas(ctx context.Context, security rpc.Security, status string) (held []Replica, err error) {
	return held, ask(ctx, security, http.MethodGet, status, nil, &held)
}

// Recover sends a store its orders and returns the outcome of each. After an error some orders may have been
// executed; it is safe to send all of them again.
func Recover(ctx context.Context, security rpc.Security, status string, orders []Order) (told []Outcome, err error) {
	return told, ask(ctx, security, http.MethodPost, status, orders, &told)
}

func ask(ctx context.Context, security rpc.Security, method, status string, body, into any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, security.URL(status)+"/recover", bytes.NewReader(text))
	if err != nil {
		return err
	}
	req.Close = true // requests are rare
	resp, err := security.HTTPClient().Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, largestAnswer))
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		// The text of a store's error is no user's data.
		return errors.Errorf("the store at %s answers %d: %s", status, resp.StatusCode, bytes.TrimSpace(answer))
	}
	return json.Unmarshal(answer, into)
}
