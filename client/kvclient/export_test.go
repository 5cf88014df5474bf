//go:build e2e

package kvclient

import "github.com/tikv/client-go/v2/tikv"

// Intercept puts a test between the client and the stores.
func (c *Client) Intercept(wrap func(tikv.Client) tikv.Client) {
	if c.stores = (&connections{Client: wrap(c.stores.Client)}); !c.Raw() {
		c.txn.SetTiKVClient(c.stores)
	}
}
