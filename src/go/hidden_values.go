// Finds a value that encoding/json would silently write as {}, such as a sync.Map or a set with an unexported map.

package raftsidecar

import (
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
)

var (
	jsonMarshaler = reflect.TypeOf((*json.Marshaler)(nil)).Elem()
	textMarshaler = reflect.TypeOf((*encoding.TextMarshaler)(nil)).Elem()
	// An empty message of Protocol Buffers has only its bookkeeping.
	protoMessage = reflect.TypeOf((*interface{ ProtoMessage() })(nil)).Elem()
)

// hiddenIn returns the type of a struct within the value that has contents, but no exported field. It is nil if there is
// none. The value must have been encoded, which rules out cycles.
func hiddenIn(value reflect.Value) (found reflect.Type) {
	if !value.IsValid() || encodesItself(value.Type()) || value.CanAddr() && encodesItself(reflect.PointerTo(value.Type())) {
		return nil
	}
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		return hiddenIn(value.Elem())
	case reflect.Slice, reflect.Array:
		if value.Type().Elem().Kind() == reflect.Uint8 {
			return nil
		}
		for at := 0; at < value.Len() && found == nil; at++ {
			found = hiddenIn(value.Index(at))
		}
	case reflect.Map:
		for entries := value.MapRange(); found == nil && entries.Next(); {
			found = hiddenIn(entries.Value())
		}
	case reflect.Struct:
		return hiddenInStruct(value)
	}
	return found
}

func encodesItself(kind reflect.Type) bool {
	return kind.Kind() != reflect.Interface && (kind.Implements(jsonMarshaler) || kind.Implements(textMarshaler))
}

func hiddenInStruct(value reflect.Value) reflect.Type {
	hasExported := false
	// The fields of an embedded struct follow it in the list. They do not count if JSON takes that struct as a `whole`.
	var whole []int
	for _, field := range reflect.VisibleFields(value.Type()) {
		if whole != nil && len(field.Index) > len(whole) && reflect.DeepEqual(field.Index[:len(whole)], whole) {
			continue
		}
		tag := field.Tag.Get("json")
		name, _, _ := strings.Cut(tag, ",")
		if field.Anonymous && name == "" && isStruct(field.Type) {
			continue
		}
		whole = field.Index
		if !field.IsExported() && !(field.Anonymous && isStruct(field.Type)) {
			continue
		}
		hasExported = true
		if inner, err := value.FieldByIndexErr(field.Index); err == nil && tag != "-" {
			if found := hiddenIn(inner); found != nil {
				return found
			}
		}
	}
	if hasExported || value.IsZero() || reflect.PointerTo(value.Type()).Implements(protoMessage) {
		return nil
	}
	return value.Type()
}

func isStruct(kind reflect.Type) bool {
	return kind.Kind() == reflect.Struct || kind.Kind() == reflect.Pointer && kind.Elem().Kind() == reflect.Struct
}
