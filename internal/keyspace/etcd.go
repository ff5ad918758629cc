package keyspace

// etcdMark stands where the other keys of a namespace have the number of their database.
const etcdMark = 'e'

// EtcdPrefix returns the bytes that precede the records of the etcd in the named namespace. They lie in none of its
// databases, so no plain key and no Redis key can name them.
func EtcdPrefix(name string) []byte { return append(Namespace{Name: name}.Prefix(), etcdMark) }

// CutEtcd splits a stored key into the [EtcdPrefix] of a namespace and the rest. It fails for any other key. It does
// not allocate.
func CutEtcd(full []byte) (prefix, rest []byte, ok bool) {
	if !InOneShard(full) {
		return nil, nil, false
	}
	namespace, rest, ok := CutNamespace(full)
	if !ok || len(rest) == 0 || rest[0] != etcdMark {
		return nil, nil, false
	}
	return full[:len(namespace)+1], rest[1:], true
}
