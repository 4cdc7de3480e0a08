package tests

import (
	"context"
	"errors"
	"reflect"
	"testing"
)

var ctx = context.Background()

func must[Value any](value Value, err error) Value {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[Value any](_ Value, err error) error { return err }

func equal[Value any](t *testing.T, actual, expected Value) {
	t.Helper()
	if !reflect.DeepEqual(actual, expected) {
		t.Fatalf("Expected %+v, and got %+v", expected, actual)
	}
}

// is checks for no error when the only target is nil.
func is(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("Expected the error %v, and got %v", target, err)
		}
	}
}
