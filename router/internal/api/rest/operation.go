package rest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// All keys of a batch are checked while the batch is parsed. So an oversized key is refused before any write has run,
// and the error can name the faulty operation.
const maxKeyBytes = command.MaxKey

// operation is one get, put, delete or increment in a batch or transaction. A field that was not given has its zero
// value.
type operation struct {
	op             string
	key, value     []byte
	ttl            time.Duration
	keepTTL        bool
	delta          *int64
	returnPrevious bool

	// At most one of these conditions may be set.
	ifAbsent, ifPresent bool
	ifVersion           *uint64
	ifValue             []byte
}

func (o *operation) parse(v jsonValue, maxValueBytes int64) *kvpb.ErrorDetail {
	if err := v.fields(o.set); err != nil {
		return invalid("%v", err)
	}
	if err := o.validate(); err != nil {
		return invalid("%v", err)
	}
	return o.checkSizes(maxValueBytes)
}

func (o *operation) set(name string, v jsonValue) (err error) {
	switch name {
	case "op":
		o.op = v.unquoted()
		if !slices.Contains([]string{"get", "put", "delete", "increment"}, o.op) {
			err = v.want("get, put, delete or increment")
		}
	case "key":
		err = setOnce(&o.key, v.text, "key_base64")
	case "key_base64":
		err = setOnce(&o.key, v.base64, "key")
	case "value":
		err = setOnce(&o.value, v.text, "value_base64")
	case "value_base64":
		err = setOnce(&o.value, v.base64, "value")
	case "ttl":
		o.ttl, err = v.duration()
	case "keep_ttl":
		o.keepTTL, err = v.bool()
	case "delta":
		o.delta, err = v.int64()
	case "return_previous":
		o.returnPrevious, err = v.bool()
	case "if_absent":
		o.ifAbsent, err = v.bool()
	case "if_present":
		o.ifPresent, err = v.bool()
	case "if_version":
		o.ifVersion, err = v.version()
	case "if_value":
		err = setOnce(&o.ifValue, v.text, "if_value_base64")
	case "if_value_base64":
		err = setOnce(&o.ifValue, v.base64, "if_value")
	default:
		err = errUnknownField
	}
	return err
}

// setOnce decodes a field that has two JSON names, such as key and key_base64. It fails if both are given.
func setOnce(field *[]byte, decode func() ([]byte, error), other string) (err error) {
	if *field != nil {
		return fmt.Errorf("and %q are both given: give one", other)
	}
	*field, err = decode()
	return err
}

// validate refuses fields that are missing, contradict each other, or would be
// ignored.
func (o *operation) validate() error {
	put := o.op == "put"
	switch conditions := o.conditionNames(); {
	case o.op == "":
		return errors.New(`"op" is missing: give get, put, delete or increment`)
	case len(o.key) == 0:
		return fmt.Errorf(`"key" is missing or empty: give "key" or "key_base64" with 1 to %d bytes`, maxKeyBytes)
	case o.value == nil && put:
		return errors.New(`put needs "value" or "value_base64", which may be empty`)
	case o.value != nil && !put:
		return o.takesNo("value")
	case o.ttl != 0 && !put:
		return o.takesNo("ttl")
	case o.keepTTL && !put:
		return o.takesNo("keep_ttl")
	case o.ttl != 0 && o.keepTTL:
		return errors.New(`give "ttl" or "keep_ttl", not both`)
	case o.returnPrevious && !put && o.op != "delete":
		return o.takesNo("return_previous")
	case o.delta != nil && o.op != "increment":
		return o.takesNo("delta")
	case len(conditions) > 0 && o.op == "get":
		return o.takesNo(conditions[0])
	case len(conditions) > 1:
		return fmt.Errorf("%q and %q are both given: give one condition", conditions[0], conditions[1])
	}
	return nil
}

func (o *operation) takesNo(field string) error { return fmt.Errorf("%s takes no %q", o.op, field) }

func (o *operation) conditionNames() (names []string) {
	add := func(given bool, name string) {
		if given {
			names = append(names, name)
		}
	}
	add(o.ifAbsent, "if_absent")
	add(o.ifPresent, "if_present")
	add(o.ifVersion != nil, "if_version")
	add(o.ifValue != nil, "if_value")
	return names
}

func (o *operation) checkSizes(maxValueBytes int64) *kvpb.ErrorDetail {
	const format = "%q has %d bytes, at most %d are allowed"
	switch {
	case len(o.key) > maxKeyBytes:
		return redislimit.Key.Detail(format, "key", len(o.key), maxKeyBytes)
	case int64(len(o.value)) > maxValueBytes:
		return redislimit.Value.Detail(format, "value", len(o.value), maxValueBytes)
	case int64(len(o.ifValue)) > maxValueBytes:
		return redislimit.Value.Detail(format, "if_value", len(o.ifValue), maxValueBytes)
	}
	return nil
}

// write converts a validated put, delete or increment to its protobuf form.
func (o *operation) write() *kvpb.Write {
	switch o.op {
	case "put":
		put := &kvpb.PutRequest{Key: o.key, Value: o.value, Expiry: o.expiry(), Condition: o.condition(), ReturnPrevious: o.returnPrevious}
		return &kvpb.Write{Is: &kvpb.Write_Put{Put: put}}
	case "delete":
		del := &kvpb.DeleteRequest{Key: o.key, Condition: o.condition(), ReturnPrevious: o.returnPrevious}
		return &kvpb.Write{Is: &kvpb.Write_Delete{Delete: del}}
	}
	inc := &kvpb.IncrementRequest{Key: o.key, Delta: 1, Condition: o.condition()}
	if o.delta != nil {
		inc.Delta = *o.delta
	}
	return &kvpb.Write{Is: &kvpb.Write_Increment{Increment: inc}}
}

func (o *operation) expiry() *kvpb.Expiry {
	switch {
	case o.keepTTL:
		return &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	case o.ttl != 0:
		return expireIn(o.ttl)
	}
	return nil
}

func (o *operation) condition() *kvpb.Condition {
	switch {
	case o.ifAbsent:
		return &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
	case o.ifPresent:
		return &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
	case o.ifVersion != nil:
		return &kvpb.Condition{Is: &kvpb.Condition_Version{Version: *o.ifVersion}}
	case o.ifValue != nil:
		return &kvpb.Condition{Is: &kvpb.Condition_Value{Value: o.ifValue}}
	}
	return nil
}
