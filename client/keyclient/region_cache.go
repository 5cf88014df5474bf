package keyclient

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/google/btree"
)

// regionCache has disjoint routes in the order of their keys. A change publishes a clone of the tree, which
// shares all unchanged nodes. So the frequent lookups take no lock.
type regionCache struct{ published atomic.Pointer[routeTree] }

type routeTree = btree.BTreeG[routeAt]

// routeAt is an item of the tree. A search needs only its start.
type routeAt struct {
	start []byte
	route *route
}

// treeDegree is small, because a change copies one node of each level.
const treeDegree = 8

func (a routeAt) less(b routeAt) bool { return bytes.Compare(a.start, b.start) < 0 }

// lastRoute returns the last route of a tree that begins at or below a key, or nil.
func lastRoute(tree *routeTree, key []byte) (last *route) {
	if tree == nil {
		return nil
	}
	tree.DescendLessOrEqual(routeAt{start: key}, func(item routeAt) bool {
		last = item.route
		return false
	})
	return last
}

// find returns the route that contains a key, or nil.
func (c *regionCache) find(key []byte) *route {
	if r := lastRoute(c.published.Load(), key); r != nil && r.Contains(key) {
		return r
	}
	return nil
}

// endsAt reports whether a route ends at a key, and no other one begins there.
func (c *regionCache) endsAt(key []byte) bool {
	r := lastRoute(c.published.Load(), key)
	return r != nil && len(r.End) > 0 && bytes.Equal(r.End, key)
}

// skipKnown returns the end of the gapless sequence of cached routes that begins with the route of a key. If
// the key has no route, skipKnown returns the key itself.
func (c *regionCache) skipKnown(key []byte) []byte {
	first := c.find(key)
	if first == nil {
		return key
	}
	c.published.Load().AscendGreaterOrEqual(routeAt{start: first.Start}, func(item routeAt) bool {
		adjacent := item.route.Contains(key)
		if adjacent {
			key = item.route.End
		}
		return adjacent
	})
	return key
}

// put adds routes.
func (c *regionCache) put(routes ...*route) {
	for {
		published := c.published.Load()
		tree := clone(published)
		for _, r := range routes {
			insert(tree, r)
		}
		if c.published.CompareAndSwap(published, tree) {
			return
		}
	}
}

// insert adds a route, and removes all that overlap it. It does nothing if one of them is newer and not
// doubted, because answers may arrive late.
func insert(tree *routeTree, r *route) {
	newer := func(old *route) bool {
		return old.meta.RegionEpoch.GetVersion() > r.meta.RegionEpoch.GetVersion() && !old.doubted.Load()
	}
	replaced := overlapped(tree, r)
	if slices.ContainsFunc(replaced, newer) {
		return
	}
	for _, old := range replaced {
		tree.Delete(routeAt{start: old.Start})
	}
	tree.ReplaceOrInsert(routeAt{r.Start, r})
}

// clone returns a tree that the caller may change. The argument may be nil.
func clone(published *routeTree) *routeTree {
	if published == nil {
		return btree.NewG(treeDegree, routeAt.less)
	}
	own := *published // Clone writes to its receiver, which other goroutines may be cloning too
	return own.Clone()
}

// overlapped returns the routes of a tree that share keys with one.
func overlapped(tree *routeTree, r *route) (list []*route) {
	from := r.Start
	if first := lastRoute(tree, from); first != nil && first.Contains(from) {
		from = first.Start
	}
	tree.AscendGreaterOrEqual(routeAt{start: from}, func(item routeAt) bool {
		if !item.route.Overlaps(r.Range) {
			return false
		}
		list = append(list, item.route)
		return true
	})
	return list
}
