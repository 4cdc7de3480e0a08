// Listings that the sidecar answers in pages.

package raftsidecar

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

const maxNamedItems = 10

// Iterator reads a listing page by page. Each page is a separate read. It holds nothing that must be closed.
// It skips an item that does not fit its type, and Err names such items at the end.
//
//	for jobs.Next() { use(jobs.Value()) }
//	return jobs.Err()
type Iterator[Item any] struct {
	readPage func() ([]json.RawMessage, bool, *Error)
	page     []json.RawMessage
	isLast   bool
	value    Item
	err      *Error
	// misfit is the error of the first skipped item.
	misfit  *Error
	skipped []string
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
	for it.err == nil && (len(it.page) > 0 || !it.isLast) {
		if len(it.page) == 0 {
			it.page, it.isLast, it.err = it.readPage()
			continue
		}
		var value Item
		text := it.page[0]
		it.page = it.page[1:]
		misfit := decode("an item of the listing", text, &value)
		if misfit == nil {
			it.value = value
			return true
		}
		it.skip(text, misfit)
	}
	return false
}

func (it *Iterator[Item]) skip(text []byte, misfit *Error) {
	if it.misfit == nil {
		it.misfit = misfit
	}
	// A job has an id, and a key has its name.
	var names struct{ ID, Key string }
	_ = json.Unmarshal(text, &names)
	it.skipped = append(it.skipped, strconv.Quote(names.ID+names.Key))
}

// Value returns the item that Next has found.
func (it *Iterator[Item]) Value() Item { return it.value }

// Err returns the error that has ended the listing. Otherwise it is ErrWrongType if items were skipped, or nil.
func (it *Iterator[Item]) Err() error {
	if it.err != nil || it.misfit == nil {
		return it.err.orNil()
	}
	named := strings.Join(it.skipped, ", ")
	if more := len(it.skipped) - maxNamedItems; more > 0 {
		named = fmt.Sprintf("%s and %d more", strings.Join(it.skipped[:maxNamedItems], ", "), more)
	}
	return it.misfit.after("The listing lacks " + named + ": use the type json.RawMessage to get every item. ")
}

// All returns the remaining items, also with an error.
func (it *Iterator[Item]) All() ([]Item, error) {
	items := []Item{}
	for it.Next() {
		items = append(items, it.value)
	}
	return items, it.Err()
}
