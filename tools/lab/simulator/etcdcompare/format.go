package etcdcompare

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
)

// longestShown is the length above which bytes are shown by their length and checksum.
const longestShown = 24

// formatAnswer returns the error's code and message, or else the response. Clients match etcd's errors by their message.
func formatAnswer(response any, err error) string {
	if err != nil {
		return fmt.Sprintf("error %s: %s", status.Code(err), status.Convert(err).Message())
	}
	return format(response)
}

// format shows every field of a message that is set, but only the revision of a header.
func format(message any) string {
	var text strings.Builder
	formatValue(&text, reflect.ValueOf(message))
	return text.String()
}

func formatValue(text *strings.Builder, v reflect.Value) {
	switch value := v.Interface().(type) {
	case *pb.ResponseHeader:
		fmt.Fprint(text, "@", value.Revision)
	case []byte:
		if len(value) > longestShown {
			fmt.Fprintf(text, "<%d bytes, %08x>", len(value), crc32.ChecksumIEEE(value))
		} else {
			fmt.Fprintf(text, "%q", value)
		}
	default:
		switch v.Kind() {
		case reflect.Pointer:
			text.WriteByte('{')
			formatFields(text, v.Elem(), "")
			text.WriteByte('}')
		case reflect.Slice:
			text.WriteByte('[')
			for i := range v.Len() {
				formatValue(text, v.Index(i))
			}
			text.WriteByte(']')
		default:
			fmt.Fprint(text, value)
		}
	}
}

func formatFields(text *strings.Builder, message reflect.Value, separator string) {
	for i := range message.NumField() {
		field := message.Field(i)
		switch {
		case !message.Type().Field(i).IsExported() || field.IsZero() || (field.Kind() == reflect.Slice && field.Len() == 0):
			continue
		case field.Kind() == reflect.Interface: // a oneof
			formatFields(text, field.Elem().Elem(), separator)
		default:
			text.WriteString(separator + message.Type().Field(i).Name + ":")
			formatValue(text, field)
		}
		separator = " "
	}
}
