package bundle

import (
	"context"
	"encoding/json"
	stderrors "errors"
	"time"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
)

const (
	theCluster = "the leading scheduler"
	// regionPage is how many regions are in memory at once.
	regionPage = 1000
	// history is the maximum age of finished operators in the archive.
	history = 24 * time.Hour
)

// answer is a file with an answer of the leading scheduler, and the function that requests it.
type answer struct {
	name string
	get  func(ctx context.Context) (any, error)
}

func answerOf[T any](name string, get func(ctx context.Context) (T, error)) answer {
	return answer{name, func(ctx context.Context) (any, error) { return get(ctx) }}
}

// cluster adds the answers of the leading scheduler. Regions and rules come first, because the keys in the
// other files may be at their boundaries.
func (c *collector) cluster(ctx context.Context) {
	pd := c.PD
	answers := []answer{
		{"regions.ndjson", func(ctx context.Context) (any, error) { return nil, c.eachRegion(ctx) }},
		{"rules.json", c.placementRules},
		answerOf("health.json", pd.ClusterHealth),
		answerOf("stores.json", pd.AllStores),
		answerOf("members.json", pd.Members),
		answerOf("config.json", pd.Config),
		{"operators.json", func(ctx context.Context) (any, error) { return pd.Operators(ctx, nil) }},
		{"operators-ended.json", func(ctx context.Context) (any, error) {
			return pd.OperatorHistory(ctx, pd.Now().Add(-history))
		}},
		answerOf("balance.json", pd.ExplainBalance),
		answerOf("safe-points.json", pd.SafePoints),
		{"builds.json", c.builds},
	}
	before := c.summary.Files
	for i, a := range answers {
		v, err := a.get(ctx)
		var refused *pdapi.Error
		switch {
		case err == nil && v != nil:
			c.addJSON("cluster/"+a.name, v)
		case stderrors.As(err, &refused):
			c.lack(theCluster, err, "cluster/"+a.name)
		case err != nil: // the others would wait as long
			for _, rest := range answers[i:] {
				c.lack(theCluster, err, "cluster/"+rest.name)
			}
			c.tell("%s does not answer: %v", theCluster, err)
			return
		}
	}
	c.tell("%s: %d files, %s", theCluster, c.summary.Files-before, form.Count(c.regions, "region"))
}

// eachRegion writes all regions, a line for each, in the order of their keys.
func (c *collector) eachRegion(ctx context.Context) error {
	var lines *json.Encoder
	for start := []byte(nil); ; {
		page, err := c.PD.RegionsBetween(ctx, start, nil, regionPage)
		if err != nil {
			return err
		}
		if lines == nil {
			lines = json.NewEncoder(c.create("cluster/regions.ndjson"))
		}
		for _, r := range page {
			c.hide.boundary(r.StartKey)
			c.hide.boundary(r.EndKey)
		}
		for _, r := range page {
			c.fail(lines.Encode(c.hide.region(r)))
		}
		c.regions += len(page)
		if len(page) == 0 || len(page[len(page)-1].EndKey) == 0 {
			return nil
		}
		start = page[len(page)-1].EndKey
	}
}

func (c *collector) placementRules(ctx context.Context) (any, error) {
	rules, err := c.PD.Rules(ctx)
	if err != nil {
		return nil, err
	}
	c.hide.ruleNames(rules, c.KeyedRules)
	shown := make([]shownRule, len(rules))
	for i, r := range rules {
		shown[i] = c.hide.rule(r)
	}
	return shown, nil
}

func (c *collector) builds(ctx context.Context) (any, error) {
	upgrade, err := c.PD.Upgrade(ctx)
	if err != nil {
		return nil, err
	}
	return shownBuilds{upgrade, c.hide.grants(upgrade.Access)}, nil
}
