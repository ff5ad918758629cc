package daemons

import (
	"fmt"
	"slices"
	"strings"
)

// dataset is one shape of data, usually under the key k, with the cases that run on it.
//
// Cases are separated by "|" or a line break. A case is a series of commands, separated by ";", of which the last is
// measured. Its words in upper case are its name in the reference. These words are replaced:
//
//	$first, $mid  the names of the first and the middle element
//	$half         half the number of elements
//	$new          a number of four digits that grows with each measurement
//	$reply        the reply to the previous command
//	$script       a script that reads its key
//	$library      a library whose function f does the same
type dataset struct {
	name string
	// fill returns the commands that create n elements. A string has 100 bytes for each.
	fill func(n int) [][]string
	// length is a command whose reply falls if a case has used up the data. Without one, each write causes a new fill.
	length string
	// flat has the cases for which Redis documents O(1) or O(log N) in the size of this data, and whose replies are small.
	flat string
	// linear has the cases that take O(N) or O(N log N) in Redis, or that return all the data.
	linear string
}

// dataless lists the commands that use no stored data, with all their subcommands.
const dataless = `acl asking auth client cluster command config discard echo function hello lastsave latency module monitor ping
	psubscribe publish pubsub punsubscribe quit readonly readwrite reset role script select slowlog spublish ssubscribe subscribe
	sunsubscribe time unsubscribe unwatch wait waitaof`

const costsLibrary = `#!lua name=costs
redis.register_function{function_name = 'f', flags = {'no-writes'}, callback = function(keys) return redis.call('get', keys[1]) end}`

// alwaysRefused lists the commands that only answer with an error.
const alwaysRefused = "swapdb object|freq"

const onAnyKey = `
	EXISTS k | TYPE k | TOUCH k | TTL k | WATCH k | OBJECT ENCODING k | MEMORY USAGE k
	EXPIRE k 9000$new | expire k 90000; PERSIST k | SET k v NX | SETNX k v | MSETNX k v other v
	rename k other; RENAME other k`

const onStrings = onAnyKey + `
	STRLEN k | GETRANGE k 500 509 | GETBIT k 4000 | BITCOUNT k 500 509 | BITPOS k 1 500 509 | BITFIELD_RO k get u8 4000
	SETRANGE k 500 $new | APPEND k v | SETBIT k $new 0 | BITFIELD k incrby u8 4000 1
	SCAN 0 | SET k v IFEQ other | DELEX k IFEQ other | DELIFEQ k other | SET k v | DEL k`

func datasets() []dataset { return slices.Concat(stringData(), collectionData(), otherData()) }

func stringData() []dataset {
	return []dataset{
		{
			name: "plain string", fill: func(n int) [][]string { return [][]string{{"set", "k", text(n), "ex", "90000"}} },
			flat: onStrings + `| PERSIST k | RENAME k copy`, linear: `GET k | GETEX k ex 90000 | GETDEL k | GETSET k v | DUMP k | COPY k copy replace`,
		},
		{
			name: "edited string", length: "strlen k",
			fill: func(n int) [][]string { return [][]string{{"set", "k", text(n)}, {"append", "k", "v"}} },
			flat: onStrings + `
				SUBSTR k 500 509 | PTTL k | EXPIRETIME k | PEXPIRETIME k | OBJECT REFCOUNT k | OBJECT IDLETIME k
				PEXPIRE k 9000000$new | EXPIREAT k 9000000$new | PEXPIREAT k 9000000000$new
				rename k other; RENAMENX other k | select 1; del k; select 0; MOVE k 1`,
			linear: `GET k | MGET k | BITCOUNT k | BITPOS k 0 | BITOP not copy k | set copy v; LCS k copy len`,
		},
	}
}

func collectionData() []dataset {
	return []dataset{
		{
			name: "hash", length: "hlen k", fill: each("hset k", func(i int) string { return element(i) + " 1" }),
			flat: onAnyKey + `
				HGET k $mid | HMGET k $mid $first | HEXISTS k $mid | HSTRLEN k $mid | HLEN k | HRANDFIELD k 3 | HSCAN k 0 count 5
				HSET k $new v | HMSET k $mid $new | HSETNX k $new v | HINCRBY k $mid 1 | HINCRBYFLOAT k $first 0.5
				hset k f v; HDEL k f | hset k f v; HGETDEL k fields 1 f | UNLINK k`,
			linear: `HGETALL k | HKEYS k | HVALS k | COPY k copy replace | DUMP k
				dump k; RESTORE copy 0 $reply replace | dump k; RESTORE-ASKING copy 0 $reply replace | DEL k`,
		},
		{
			name: "hash with TTLs", length: "hlen k",
			fill: func(n int) [][]string {
				return append(each("hset k", func(i int) string { return element(i) + " 1" })(n), each(fmt.Sprint("hexpire k 90000 fields ", n), element)(n)...)
			},
			flat: `HLEN k | HGET k $mid | HTTL k fields 1 $mid | HPTTL k fields 1 $mid | HEXPIRETIME k fields 1 $mid | HPEXPIRETIME k fields 1 $mid
				HEXPIRE k 9000$new fields 1 $mid | HPEXPIRE k 9000000$new fields 1 $mid
				HEXPIREAT k 900000$new fields 1 $mid | HPEXPIREAT k 900000000$new fields 1 $mid
				HGETEX k ex 9000$new fields 1 $mid | HSETEX k ex 90000 fields 1 $mid $new | hexpire k 90000 fields 1 $mid; HPERSIST k fields 1 $mid`,
		},
		{
			name: "hash with a large value", fill: func(n int) [][]string { return [][]string{{"hset", "k", "large", text(n), "small", "1"}} },
			flat: `HGET k small | HINCRBY k small 1 | HEXISTS k large | HSTRLEN k large | HSETNX k large v | HKEYS k | HRANDFIELD k 2
				HSCAN k 0 NOVALUES | HSCAN k 0 MATCH small | HTTL k fields 1 large | HEXPIRE k 90000 fields 1 large | HSET k large v | HDEL k large`,
		},
		{
			name: "set", length: "scard k", fill: each("sadd k", element),
			flat: `SCARD k | SISMEMBER k $mid | SMISMEMBER k $mid none | SRANDMEMBER k 3 | SSCAN k 0 count 5 | SINTERCARD 2 k k LIMIT 1
				sadd few $mid; SINTER k few | SINTERCARD 2 k few | SINTERSTORE copy k few | sadd few none; SDIFF few k | SDIFFSTORE copy few k
				SADD k $new | sadd k m; SREM k m | sadd k m; SMOVE k few m | SPOP k`,
			linear: `SMEMBERS k | SUNION k few | SUNIONSTORE copy k few | SDIFF k few | SORT_RO k alpha limit 0 3`,
		},
		{
			name: "list", length: "llen k", fill: each("rpush k", element),
			flat: `LLEN k | LINDEX k 1 | LRANGE k 0 2 | LPOS k $first | LPOS k none MAXLEN 5 | SORT k BY nosort LIMIT 0 3
				LINSERT k after $first v | LREM k 1 v | LSET k 1 $new | LPUSH k v | LPOP k | RPUSH k v | RPOP k
				LPUSHX k v | BLPOP k 1 | RPUSHX k v | BRPOP k 1 | lpush k v; LMPOP 2 none k left | lpush k v; BLMPOP 1 2 none k left
				LMOVE k k left right | RPOPLPUSH k k | lpush k v; BLMOVE k few left right 1 | BRPOPLPUSH few k 1 | LTRIM k 1 -1`,
			linear: `LRANGE k 0 -1 | LINDEX k $half | LPOS k none | LREM k 0 none | LINSERT k after $mid v | SORT k alpha store copy | LTRIM k 0 0`,
		},
		{
			name: "list with a large element", fill: func(n int) [][]string { return [][]string{{"rpush", "k", text(n), "small"}} },
			flat: `LLEN k | LINDEX k 1 | LPOS k small | LPUSH k v | RPOP k | LREM k 0 small | LSET k 0 v | LTRIM k 1 -1`,
		},
		{
			name: "sorted set", length: "zcard k", fill: each("zadd k", func(i int) string { return fmt.Sprint(i, " ", element(i)) }),
			flat: `ZCARD k | ZSCORE k $mid | ZMSCORE k $mid none | ZRANK k $mid | ZREVRANK k $mid | ZCOUNT k 1 $half | ZRANDMEMBER k 3 | ZSCAN k 0 count 5
				ZRANGE k $half $half | ZREVRANGE k 0 2 | ZRANGEBYSCORE k $half +inf limit 0 3 | ZREVRANGEBYSCORE k $half -inf limit 0 3
				ZRANGESTORE copy k 0 2 | ZINTERCARD 2 k k LIMIT 1 | SORT k BY nosort LIMIT 0 3
				zadd few 1 $mid 2 none; ZINTER 2 k few | ZINTERCARD 2 k few | ZINTERSTORE copy 2 k few | ZDIFF 2 few k | ZDIFFSTORE copy 2 few k
				ZINCRBY k 1 $mid | zadd k 1 m; ZREM k m | zadd k -1 m; ZREMRANGEBYSCORE k -inf -1 | ZADD k $half $new | ZREMRANGEBYRANK k $half $half
				zadd k -1 m; ZPOPMIN k | zadd k -1 m; BZPOPMIN k 1 | zadd k inf m; ZPOPMAX k | zadd k inf m; BZPOPMAX k 1
				zadd k -1 m; ZMPOP 2 none k min | zadd k -1 m; BZMPOP 1 2 none k min`,
			linear: `ZRANGE k 0 -1 | ZUNION 2 k few | ZUNIONSTORE copy 2 k few | ZREMRANGEBYSCORE k 0 $half`,
		},
		{
			name: "sorted set of one score", length: "zcard k", fill: each("zadd k", func(i int) string { return "0 " + element(i) }),
			flat: `ZLEXCOUNT k - [$mid | ZRANGEBYLEX k [$mid + limit 0 3 | ZREVRANGEBYLEX k [$mid - limit 0 3 | zadd k 0 z; ZREMRANGEBYLEX k [z +`,
		},
		{
			name: "geo index", length: "zcard k",
			fill: each("geoadd k", func(i int) string { return fmt.Sprint(float64(i%100)/10, " ", float64(i/100)/10, " ", element(i)) }),
			flat: `GEOADD k 5 5 $new | GEOPOS k $mid | GEOHASH k $mid | GEODIST k $mid $first
				GEORADIUS k 0 0 1 km | GEORADIUS_RO k 0 0 1 km | GEORADIUSBYMEMBER k $mid 1 km | GEORADIUSBYMEMBER_RO k $mid 1 km
				GEOSEARCH k frommember $mid bybox 1 1 km | GEOSEARCHSTORE copy k frommember $mid byradius 1 km
				GEOSEARCH k frommember $mid byradius 2000 km count 1 ANY`,
			linear: `GEOSEARCH k frommember $mid byradius 2000 km count 1`,
		},
		{
			name: "stream", length: "xlen k", fill: pendingEntries,
			flat: `XLEN k | XRANGE k $half + count 3 | XREVRANGE k $half - count 3 | XREAD count 3 streams k $half
				XINFO STREAM k | XINFO GROUPS k | XINFO CONSUMERS k g | XINFO STREAM k FULL count 3 | XPENDING k g | XPENDING k g $half + 3 c
				XCLAIM k g d 0 $half-1 | XAUTOCLAIM k g d 0 $half count 2 | XREADGROUP group g c count 3 streams k 0
				XADD k 99999-$new f v | XREADGROUP group g c count 1 streams k > | XSETID k 99999-$new
				xadd k 99999-$new f v; XDEL k $reply | xadd k 99999-$new f v; xreadgroup group g c streams k >; XACK k g 99999-$new
				XGROUP CREATE k $new 0 | XGROUP SETID k g $half | XGROUP CREATECONSUMER k g $new
				xgroup createconsumer k g e; XGROUP DELCONSUMER k g e | xgroup create k h 0; XGROUP DESTROY k h | XTRIM k minid 2`,
			linear: `XRANGE k - + | XGROUP DELCONSUMER k g c | XGROUP DESTROY k g | XTRIM k maxlen 1`,
		},
	}
}

func otherData() []dataset {
	return []dataset{
		{
			name: "HyperLogLog", length: "pfcount k", fill: each("pfadd k", element),
			flat: `PFADD k $new | PFCOUNT k | PFMERGE copy k`,
		},
		{
			name: "database", length: "dbsize", fill: each("mset", func(i int) string { return element(i) + " 1" }),
			flat: `DBSIZE | INFO keyspace | RANDOMKEY | SCAN 0 count 5 | GET $mid | MGET $mid none | SET $mid 1 | MSET $mid 1 $first 1
				SETEX $mid 90000 1 | PSETEX $mid 90000000 1 | MSETEX 1 $mid 1 ex 90000
				INCR $mid | DECR $mid | INCRBY $mid 2 | DECRBY $mid 2 | INCRBYFLOAT $first 0.5
				EVAL $script 1 $mid | EVAL_RO $script 1 $mid | script load $script; EVALSHA $reply 1 $mid | script load $script; EVALSHA_RO $reply 1 $mid
				function load replace $library; FCALL f 1 $mid | function load replace $library; FCALL_RO f 1 $mid`,
			linear: `KEYS * | FLUSHDB | FLUSHALL`,
		},
	}
}

func element(i int) string { return fmt.Sprintf("element:%032d", i) }

func text(n int) string { return strings.Repeat("\xff", 100*n) }

// each fills a key by one command, with some words for each element.
func each(command string, words func(i int) string) func(n int) [][]string {
	return func(n int) [][]string {
		args := strings.Fields(command)
		for i := range n {
			args = append(args, strings.Fields(words(i))...)
		}
		return [][]string{args}
	}
}

// pendingEntries fills a stream, and delivers all of it to the consumer c of the group g.
func pendingEntries(n int) (commands [][]string) {
	for i := range n {
		commands = append(commands, []string{"xadd", "k", fmt.Sprint(i+1, "-1"), "f", element(i)})
	}
	return append(commands, strings.Fields("xgroup create k g 0"), strings.Fields("xreadgroup group g c streams k >"))
}
