package audit

import (
	"reflect"
	"slices"
)

// restless reports whether a field changes without any request.
func restless(name string) bool {
	return slices.Contains([]string{
		"uptime", "last_heartbeat", "last_heartbeat_ts", "refused", "unconfirmed_stores",
		"unconfirmed_schedulers",
	}, name)
}

// replaced returns the parts of a decoded JSON value that a later one lacks, and whether there are any. Of an
// object these are the fields that have changed, and of an array the elements that are gone.
func replaced(before, after any) (old any, found bool) {
	switch was := before.(type) {
	case map[string]any:
		if is, ok := after.(map[string]any); ok {
			return replacedFields(was, is)
		}
	case []any:
		if is, ok := after.([]any); ok {
			return replacedElements(was, is)
		}
	default:
		if reflect.DeepEqual(before, after) {
			return nil, false
		}
	}
	return before, true
}

func replacedFields(was, is map[string]any) (any, bool) {
	fields := make(map[string]any)
	for name, value := range was { // order-free: fills a map
		if old, found := replaced(value, is[name]); found && !restless(name) {
			fields[name] = old
		}
	}
	if len(fields) == 0 {
		return nil, false
	}
	return fields, true
}

func replacedElements(was, is []any) (any, bool) {
	var gone []any
	next := 0 // most elements keep their order, so the search begins after the last match
	for _, element := range was {
		same := func(other any) bool { return reflect.DeepEqual(element, other) }
		if i := slices.IndexFunc(is[next:], same); i >= 0 {
			next += i + 1
		} else if !slices.ContainsFunc(is[:next], same) {
			gone = append(gone, element)
		}
	}
	if len(gone) == 0 {
		return nil, false
	}
	return gone, true
}
