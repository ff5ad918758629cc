package report

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// rule says how a field of a placement driver's response appears in the diagnostic report: unchanged, filtered or not
// at all.
type rule int

const (
	// The rule "omit" removes a protobuf field from the diagnostic report. It is the default for any field that could
	// hold users' data.
	omit rule = iota
	// The rule "keep" puts a protobuf field into the diagnostic report unchanged. Use it only for fields that never
	// hold users' data.
	keep
	// The rule asAddress is for fields that hold a network address. The diagnostic report hides the value unless it
	// has the form host:port.
	asAddress
	// The rule asMessage is for free text, such as an error message. The diagnostic report shows the text, but hides
	// words that may be users' data.
	asMessage
	// The rule asAlias replaces a name in the diagnostic report with a placeholder such as "(hidden 3)". Equal names
	// get the same placeholder.
	asAlias
)

// allowedFields keeps users' data out of the diagnostic report. It has a rule for each sensitive protobuf field in
// the servers' responses: keep, filter, replace or omit the value. needsRule decides which fields are sensitive, and
// a test checks that all of them are listed.
var allowedFields = byField(map[rule]string{
	keep: `ClusterStatusResponse.mode Finding.kind StoreProblem.kind ObservedMode.name HashRange.first HashRange.last
		Operator.by Operator.from Operator.to Split.by Scheduler.name Setting.name Setting.default_value
		Authorities.chain Authorities.trusted ProcessUsage.version`,
	asAddress: `ClusterStatusResponse.pd_leader ClusterStatusResponse.pds Finding.router Store.addr Store.metrics_addr
		RouterReport.grpc_addr RouterReport.redis_addr RouterReport.http_addr RouterReport.metrics_addr RouterReport.peer_addr
		RouterReport.etcd_addr DriverLink.addr`,
	asMessage: `ClusterStatusResponse.phase Finding.what Finding.todo StoreProblem.what StoreProblem.todo StoreStats.log_state
		BrokenLink.cause DurabilityReport.obstacle KeptCopy.reason RouterState.refusal ProcessReport.name
		ProcessStatus.certificate_issue ProcessStatus.certificate_todo ReplicaReport.reason ReplicaReport.suspended
		SealReport.suspect ShardStatus.outage Formation.loss Loss.what Split.cancel_reason Split.why SplitReport.reason
		SplitProgress.steps SplitProgress.waits Operator.why Operator.steps Operator.waits Operator.outcome
		ListSchedulersResponse.halted Setting.value DriverLink.name DriverLink.cause Drain.obstacle`,
	asAlias: `Store.labels Store.given_labels Store.directory_id ProcessReport.machine ProcessReport.cgroup BackupStatus.location
		BackupStatus.error BackupStatus.broken_by BackupProcess.location BackupProcess.name ProcessReport.kernel StoreStats.kernel
		RouterReport.etcd_namespace`,
	omit: `ClusterStatusResponse.findings RouterReport.peer_id RouterState.instance RouterState.keyspaces_blocked_by
		RouterState.limit_refusals RouterState.namespaces RouterState.traffic Timeouts.refusal
		DurabilityReport.ignored_log_dir KeptCopy.name KeptCopy.directory BootMark.nonce CopySummary.sum TxnReport.oldest_home
		Scheduler.about Setting.about BackupProcess.key_ids DaemonSettings.values NamespaceWork.name TxnReport.key FreezeReport.namespace FreezeReport.user`,
})

func byField(lists map[rule]string) map[string]rule {
	rules := map[string]rule{}
	for r, list := range lists {
		for name := range strings.FieldsSeq(list) {
			rules[name] = r
		}
	}
	return rules
}

func nameOf(field protoreflect.FieldDescriptor) string {
	return string(field.Parent().Name() + "." + field.Name())
}

// needsRule reports whether a protobuf field could reveal users' data, and so needs an entry in allowedFields. That
// is true of strings, bytes and maps. It is also true of fixed32 and fixed64 fields, which may hold hashes or
// checksums of users' data.
func needsRule(field protoreflect.FieldDescriptor) bool {
	switch field.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.Fixed32Kind, protoreflect.Fixed64Kind:
		return true
	default:
		return field.IsMap()
	}
}

// The method "fields" prepares a protobuf response for the diagnostic report, by removing secrets and users' data in
// place. The table allowedFields has the rule for each field.
func (f *filter) fields(m protoreflect.Message) {
	// If a health issue concerns a backup or a standby cluster, hide the issue's whole text. Such a text quotes
	// errors of the backup process, which may contain users' keys or S3 secrets. The usual word-by-word filter is not
	// safe here, because it is designed only for the servers' messages.
	if issue, ok := m.Interface().(*pdpb.Finding); ok && (strings.HasPrefix(issue.Kind, "backup") || strings.HasPrefix(issue.Kind, "standby")) {
		defer func() { issue.What = hidden }()
	}
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		r, listed := allowedFields[nameOf(field)]
		switch {
		case r == omit && (listed || needsRule(field)):
			m.Clear(field)
		case field.IsMap():
			cleaned := m.NewField(field)
			for key, item := range value.Map().Range {
				cleaned.Map().Set(protoreflect.ValueOfString(f.message(key.String())).MapKey(), f.value(r, item))
			}
			m.Set(field, cleaned)
		case field.IsList():
			for i := range value.List().Len() {
				value.List().Set(i, f.value(r, value.List().Get(i)))
			}
		default:
			m.Set(field, f.value(r, value))
		}
		return true
	})
}

func (f *filter) value(r rule, v protoreflect.Value) protoreflect.Value {
	switch r {
	case asAddress:
		return protoreflect.ValueOfString(cleanAddress(v.String()))
	case asMessage:
		return protoreflect.ValueOfString(f.message(v.String()))
	case asAlias:
		return protoreflect.ValueOfString(f.alias(v.String()))
	default:
		if m, ok := v.Interface().(protoreflect.Message); ok {
			f.fields(m)
		}
		return v
	}
}
