package pdapi

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// Rules returns all placement rules in the order in which they apply.
func (c *Client) Rules(ctx context.Context) ([]*placement.Rule, error) {
	return c.rules(ctx, "/config/rules")
}

// RulesOf returns the rules for a region.
func (c *Client) RulesOf(ctx context.Context, region uint64) ([]*placement.Rule, error) {
	return c.rules(ctx, fmt.Sprintf("/config/rules/region/%d", region))
}

// RulesAt returns the rules for a key.
func (c *Client) RulesAt(ctx context.Context, key []byte) ([]*placement.Rule, error) {
	return c.rules(ctx, "/config/rules/key/"+hex.EncodeToString(key))
}

func (c *Client) rules(ctx context.Context, path string) ([]*placement.Rule, error) {
	var res []*placement.Rule
	return res, c.get(ctx, path, &res)
}

// SetRules adds rules, and replaces existing ones with the same names. It sets all of them or none.
func (c *Client) SetRules(ctx context.Context, rules []*placement.Rule) (string, error) {
	var batch []api.RuleChange
	for _, r := range rules {
		batch = append(batch, api.RuleChange{Rule: *r, RuleAction: api.RuleAction{Action: "add"}})
	}
	return c.tell(ctx, http.MethodPost, "/config/rules/batch", batch)
}

// RemoveRule removes one rule.
func (c *Client) RemoveRule(ctx context.Context, group, id string) (string, error) {
	return c.tell(ctx, http.MethodDelete, "/config/rule/"+url.PathEscape(group)+"/"+url.PathEscape(id), nil)
}

// RuleBundles returns all groups of placement rules with their rules.
func (c *Client) RuleBundles(ctx context.Context) (res []api.RuleBundle, err error) {
	return res, c.get(ctx, "/config/placement-rule", &res)
}

// SetRuleBundles replaces all groups and rules.
func (c *Client) SetRuleBundles(ctx context.Context, bundles []api.RuleBundle) error {
	_, err := c.tell(ctx, http.MethodPost, "/config/placement-rule", bundles)
	return err
}
