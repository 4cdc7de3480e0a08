// Listings that the sidecar answers in pages.

package raftsidecar

import (
	"context"
	"encoding/json"
	"strconv"
)

// Iterator reads a listing page by page. Each page is a separate read. It holds nothing that must be closed.
//
//	for jobs.Next() { use(jobs.Value()) }
//	return jobs.Err()
type Iterator[Item any] struct {
	readPage func() ([]json.RawMessage, bool, *Error)
	page     []json.RawMessage
	isLast   bool
	value    Item
	err      *Error
}

// newIterator yields the items in this field of each page.
func newIterator[Item any](ctx context.Context, c *caller, r *request, field string, pageSize int) *Iterator[Item] {
	if pageSize != 0 {
		r.with("limit", strconv.Itoa(pageSize))
	}
	return &Iterator[Item]{readPage: func() (items []json.RawMessage, isLast bool, err *Error) {
		var page map[string]json.RawMessage
		var next string
		if err = c.call(ctx, r, &page); err == nil {
			err = parse(page[field], &items, false)
		}
		if err == nil && page["next"] != nil {
			err = parse(page["next"], &next, false)
		}
		r.with("after", next)
		return items, next == "", err
	}}
}

// Next returns false at the end, and after an error.
func (it *Iterator[Item]) Next() bool {
	for len(it.page) == 0 && !it.isLast && it.err == nil {
		it.page, it.isLast, it.err = it.readPage()
	}
	if len(it.page) == 0 || it.err != nil {
		return false
	}
	var value Item
	it.err = decode("an item of the listing", it.page[0], &value)
	it.value, it.page = value, it.page[1:]
	return it.err == nil
}

// Value returns the item that Next has found.
func (it *Iterator[Item]) Value() Item { return it.value }

// Err returns the error that has ended the listing, or nil.
func (it *Iterator[Item]) Err() error { return it.err.orNil() }

// All returns the remaining items.
func (it *Iterator[Item]) All() ([]Item, error) {
	items := []Item{}
	for it.Next() {
		items = append(items, it.value)
	}
	return items, it.Err()
}
