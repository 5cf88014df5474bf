package pdapi

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Regions returns all regions in the order of their keys.
func (c *Client) Regions(ctx context.Context) ([]api.Region, error) {
	return c.regions(ctx, "/regions")
}

func (c *Client) regions(ctx context.Context, path string) ([]api.Region, error) {
	var res api.Regions
	return res.Regions, c.get(ctx, path, &res)
}

// RegionsBetween returns at most limit regions that hold keys in [start, end), in order; an empty end means
// no end.
func (c *Client) RegionsBetween(ctx context.Context, start, end []byte, limit int) ([]api.Region, error) {
	return c.regions(ctx, fmt.Sprintf("/regions/key?key=%s&end_key=%s&limit=%d", url.QueryEscape(string(start)),
		url.QueryEscape(string(end)), limit))
}

// RegionsOn returns the regions that have a replica on a store.
func (c *Client) RegionsOn(ctx context.Context, store uint64) ([]api.Region, error) {
	return c.regions(ctx, fmt.Sprintf("/regions/store/%d", store))
}

// TopRegions returns the first regions in descending order of size, keys, readflow, writeflow, confver or
// version.
func (c *Client) TopRegions(ctx context.Context, by string, limit int) ([]api.Region, error) {
	return c.regions(ctx, fmt.Sprintf("/regions/%s?limit=%d", by, limit))
}

// CheckRegions returns the regions in a state such as miss-peer or empty-region.
func (c *Client) CheckRegions(ctx context.Context, state string) ([]api.Region, error) {
	return c.regions(ctx, "/regions/check/"+state)
}

// Siblings returns the regions before and after a region.
func (c *Client) Siblings(ctx context.Context, id uint64) ([]api.Region, error) {
	return c.regions(ctx, fmt.Sprintf("/regions/sibling/%d", id))
}

// Region returns one region.
func (c *Client) Region(ctx context.Context, id uint64) (api.Region, error) {
	var res api.Region
	return res, c.get(ctx, fmt.Sprintf("/region/id/%d", id), &res)
}

// RegionOf returns the region that holds a key.
func (c *Client) RegionOf(ctx context.Context, key []byte) (api.Region, error) {
	var res api.Region
	return res, c.get(ctx, "/region/key/"+hex.EncodeToString(key)+"?format=hex", &res)
}

// ScatterRegions spreads regions over the stores, away from others of the same group.
func (c *Client) ScatterRegions(ctx context.Context, ids []uint64, group string) (api.Scattered, error) {
	var res api.Scattered
	return res, c.do(ctx, http.MethodPost, "/regions/scatter", api.ScatterRequest{Regions: ids, Group: group}, &res)
}

// SplitRegions splits regions, so that one begins at each of these stored keys. It returns those of the new
// regions that exist after some seconds.
func (c *Client) SplitRegions(ctx context.Context, keys [][]byte) ([]uint64, error) {
	var req api.SplitRequest
	for _, key := range keys {
		req.Keys = append(req.Keys, hex.EncodeToString(key))
	}
	withLongerTimeout := *c
	withLongerTimeout.http.Timeout += api.SplitWait
	var res api.Split
	return res.Regions, withLongerTimeout.do(ctx, http.MethodPost, "/regions/split", req, &res)
}
