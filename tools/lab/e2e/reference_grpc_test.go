package e2e

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const grpcIntroduction = `Applications call [miruvor.kv.v1.KV](#kv) on a router; [Clients](../guides/clients.md) shows how.
A failed call carries an [ErrorDetail](#errordetail), whose reasons are explained in [Errors](errors.md).
The names are those of [kv.proto](../../proto/kvpb/kv.proto), or with a prefix those of [meta.proto](../../proto/metapb/meta.proto).

The services that administer a cluster are described in their files: [pd.proto](../../proto/pdpb/pd.proto),
[admin.proto](../../proto/pdpb/admin.proto), [access.proto](../../proto/pdpb/access.proto) and [load.proto](../../proto/loadpb/load.proto).
This page leaves out what only miructl uses, and what passes only between routers and stores.`

// internalComment matches the phrases with which kv.proto says that a call, message or field is not for applications.
var internalComment = regexp.MustCompile(`(?i)^Set by routers|^For routers|^Likewise|for miructl|` +
	`from (a store|stores|a router to a store)\b|not meant for clients`)

// internalNames has those whose comments do not say it.
var internalNames = []string{
	"KV.CutChanges", "CreateCutRequest.hold_history", "CreateCutRequest.urgent", "CreateCutResponse.positions", "CreateCutResponse.gates",
	"Record.deleted", "Record.edit", "GetResponse.now_ms", "WriteAnswer.generic", "ErrorDetail.leader", "ErrorDetail.epoch", "ErrorDetail.successors",
}

func isInternal(d protoreflect.Descriptor) bool {
	return d != nil && (internalComment.MatchString(protoComment(d)) || slices.Contains(internalNames, protoName(d)))
}

func TestReferenceOfGRPCIsCurrent(t *testing.T) {
	find := compileProtos(t)
	for _, name := range internalNames {
		find(protoreflect.FullName("miruvor.kv.v1." + name)) // fails if the name is gone
	}
	kv := find("miruvor.kv.v1.KV").(protoreflect.ServiceDescriptor)
	page := grpcPage{newReferencePage("gRPC", "the .proto files", grpcIntroduction), publicCalls(kv), map[string]protoreflect.Descriptor{}}
	page.paragraph("## Service")
	page.service(kv)
	page.use(find("miruvor.kv.v1.ErrorDetail"))

	page.paragraph("## Messages and enums")
	for _, name := range slices.Sorted(maps.Keys(page.types)) {
		switch d := page.types[name].(type) {
		case protoreflect.MessageDescriptor:
			page.message(d)
		case protoreflect.EnumDescriptor:
			page.enum(d)
		}
	}
	page.check(t, "grpc.md")
}

// compileProtos runs buf, because the descriptors in the generated Go code have no comments.
func compileProtos(t *testing.T) (find func(protoreflect.FullName) protoreflect.Descriptor) {
	buf := os.Getenv("BUF")
	if buf == "" {
		t.Skip("needs buf: make lint-reference")
	}
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal([]byte(runTool(t, "", buf, "build", "../../../proto", "--as-file-descriptor-set", "-o", "-")), &set); err != nil {
		t.Fatal(err)
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		t.Fatal(err)
	}
	return func(name protoreflect.FullName) protoreflect.Descriptor {
		d, err := files.FindDescriptorByName(name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		return d
	}
}

func publicCalls(s protoreflect.ServiceDescriptor) (calls []protoreflect.MethodDescriptor) {
	for i := range s.Methods().Len() {
		if m := s.Methods().Get(i); !isInternal(m) {
			calls = append(calls, m)
		}
	}
	return calls
}

type grpcPage struct {
	*referencePage
	calls []protoreflect.MethodDescriptor
	types map[string]protoreflect.Descriptor // the messages and enums that the calls use, by protoName
}

func (p grpcPage) service(s protoreflect.ServiceDescriptor) {
	stream := map[bool]string{true: "stream of "}
	p.heading(s)
	p.table("call", "request", "response", "notes")
	for _, m := range p.calls {
		p.use(m.Input())
		p.use(m.Output())
		p.row(markdownCode(string(m.Name())),
			stream[m.IsStreamingClient()]+protoLink(m.Input()), stream[m.IsStreamingServer()]+protoLink(m.Output()), protoComment(m))
	}
}

// use adds a type to the page, with the types of its fields.
func (p grpcPage) use(d protoreflect.Descriptor) {
	if d == nil || p.types[protoName(d)] != nil {
		return
	}
	p.types[protoName(d)] = d
	if m, ok := d.(protoreflect.MessageDescriptor); ok {
		for _, f := range p.publicFields(m) {
			p.use(namedType(f))
		}
	}
}

func (p grpcPage) publicFields(m protoreflect.MessageDescriptor) (fields []protoreflect.FieldDescriptor) {
	for i := range m.Fields().Len() {
		if f := m.Fields().Get(i); !isInternal(f) && !isInternal(namedType(f)) && !p.isStoreCall(f) {
			fields = append(fields, f)
		}
	}
	return fields
}

// isStoreCall reports whether a field is a call or an answer that only stores serve. KV.Stream shares its messages
// with the stream to a store, and serves only calls that KV also has as methods.
func (p grpcPage) isStoreCall(f protoreflect.FieldDescriptor) bool {
	oneof := f.ContainingOneof()
	if oneof == nil || f.Name() == "error" || !slices.Contains([]string{"Request.call", "Response.answer"}, protoName(oneof)) {
		return false
	}
	return !slices.ContainsFunc(p.calls, func(m protoreflect.MethodDescriptor) bool { return strings.EqualFold(string(m.Name()), f.JSONName()) })
}

func (p grpcPage) message(m protoreflect.MessageDescriptor) {
	p.heading(m)
	if m.Fields().Len() == 0 {
		p.paragraph("No fields.")
		return
	}
	p.table("field", "type", "notes")
	for _, f := range p.publicFields(m) {
		p.row(markdownCode(string(f.Name())), fieldType(f), protoComment(f))
	}
}

func (p grpcPage) enum(e protoreflect.EnumDescriptor) {
	p.heading(e)
	if e.Name() == "Reason" {
		p.paragraph("Its values are the reasons of [Errors](errors.md), with the prefix `REASON_`.")
		return
	}
	p.table("value", "number", "notes")
	for i := range e.Values().Len() {
		v := e.Values().Get(i)
		p.row(markdownCode(string(v.Name())), fmt.Sprint(v.Number()), protoComment(v))
	}
}

func (p grpcPage) heading(d protoreflect.Descriptor) {
	p.paragraph("### " + protoName(d))
	p.paragraph(protoComment(d))
}

func fieldType(f protoreflect.FieldDescriptor) string {
	if f.IsMap() {
		return fmt.Sprintf("map from %s to %s", f.MapKey().Kind(), fieldType(f.MapValue()))
	}
	name := f.Kind().String()
	if d := namedType(f); d != nil {
		name = protoLink(d)
	}
	switch {
	case f.IsList():
		return "repeated " + name
	case f.HasOptionalKeyword():
		return "optional " + name
	case f.ContainingOneof() != nil:
		return fmt.Sprintf("%s, in oneof `%s`", name, f.ContainingOneof().Name())
	}
	return name
}

// namedType returns the message or enum of a field's values, or nil for a scalar.
func namedType(f protoreflect.FieldDescriptor) protoreflect.Descriptor {
	switch {
	case f.IsMap():
		return namedType(f.MapValue())
	case f.Message() != nil:
		return f.Message()
	case f.Enum() != nil:
		return f.Enum()
	}
	return nil
}

// protoName shortens miruvor.kv.v1.Record to Record, and miruvor.meta.v1.Peer to meta.Peer.
func protoName(d protoreflect.Descriptor) string {
	return strings.NewReplacer("miruvor.kv.v1.", "", "miruvor.", "", ".v1.", ".").Replace(string(d.FullName()))
}

func protoLink(d protoreflect.Descriptor) string {
	return fmt.Sprintf("[%s](#%s)", protoName(d), strings.ToLower(strings.ReplaceAll(protoName(d), ".", "")))
}

func protoComment(d protoreflect.Descriptor) string {
	at := d.ParentFile().SourceLocations().ByDescriptor(d)
	return markdownText(lintDirective.ReplaceAllString(at.LeadingComments, "") + " " + at.TrailingComments)
}

var lintDirective = regexp.MustCompile(`buf:lint:ignore \w+`)
