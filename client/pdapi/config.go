package pdapi

import (
	"context"
	"encoding/json"
	"net/http"
)

// Config is the cluster's configuration by section and key.
type Config map[string]map[string]json.RawMessage

// Config returns the configuration in force.
func (c *Client) Config(ctx context.Context) (Config, error) { return c.config(ctx, "/config") }

// DefaultConfig returns the default configuration.
func (c *Client) DefaultConfig(ctx context.Context) (Config, error) {
	return c.config(ctx, "/config/default")
}

func (c *Client) config(ctx context.Context, path string) (Config, error) {
	var all map[string]json.RawMessage
	if err := c.get(ctx, path, &all); err != nil {
		return nil, err
	}
	sections := Config{}
	for name, text := range all { // order-free: fills a map
		var keys map[string]json.RawMessage
		if json.Unmarshal(text, &keys) == nil && keys != nil {
			sections[name] = keys
		}
	}
	return sections, nil
}

// SetConfig changes keys.
func (c *Client) SetConfig(ctx context.Context, values map[string]any) (string, error) {
	return c.tell(ctx, http.MethodPost, "/config", values)
}
