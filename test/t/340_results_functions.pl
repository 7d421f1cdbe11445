# The result cache judges a function by what it runs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('functions');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'mlcache'\nmlcache.l1_size = 4MB\n");
$node->start;

sub sql { return $node->safe_psql('postgres', $_[0]) }

sql(<<'SQL');
CREATE EXTENSION mlcache; CREATE EXTENSION citext; SELECT mlcache.cache_results();
CREATE ROLE one; CREATE ROLE two NOINHERIT;
CREATE TABLE item AS SELECT 1 AS id, 'now' AS word;
SQL

# 410_every_way.pl plays these scenes too.
MlcScenes::run(MlcScenes::with_functions(do { local $/ = undef; <DATA> }));

my $name = 'faa';

# Makes a function, and returns the start of a session that loads at first sight, and its call.
sub caller_of
{
	my ($definition, $without) = @_;

	$name++;
	sql("CREATE FUNCTION $name() RETURNS $definition");
	return ("SET mlcache.fault_points = 'results-admission=skip" . ($without ? ",$without=skip';" : "';"), "SELECT $name()");
}

# Each of these gives the time of its transaction.
for (
	[ 'results-clock', 'plpgsql', q{DECLARE t timestamptz; BEGIN EXECUTE 'SELECT $1' INTO t USING now(); RETURN t; END} ],
	[ 'observe-calendar', 'sql', 'SELECT word::timestamptz FROM item' ],
	[ 'observe-calendar', 'sql', q{SELECT t FROM json_to_record('{"t": "now"}') AS r (t timestamptz)} ],
	[ 'observe-calendar', 'plpgsql', q{BEGIN RETURN 'n' || 'ow'; END} ],
	[ 'observe-calendar', 'plpgsql', 'DECLARE t timestamptz; BEGIN SELECT word INTO t FROM item; RETURN t; END' ],
	[ 'notes-literals', 'sql', q{SELECT timestamptz 'now'} ],
	[ 'notes-literals', 'plpgsql', qq{BEGIN RETURN timestamptz 'n' -- and\n'ow'; END} ],
	[ 'notes-literals', 'plpgsql', q{DECLARE r record; BEGIN EXECUTE format('SELECT timestamptz %L t', 'now') INTO r; RETURN r.t; END} ])
{
	my ($safeguard, $language, $body) = @$_;
	my @moves;

	for my $without (undef, $safeguard)
	{
		my ($start, $call) = caller_of("timestamptz LANGUAGE $language AS \$\$ $body \$\$", $without);

		push @moves, sql("$start $call") eq sql("$start $call") ? 'stops' : 'moves';
	}
	is("@moves", 'moves stops', "the clock moves, but not without $safeguard: " . $body =~ s/\n/ /r);
}

for my $without (undef, 'observe-raise')
{
	my ($start, $call) = caller_of(q{int LANGUAGE plpgsql AS $$ BEGIN RAISE LOG 'looked %', 'here'; RETURN 1; END $$}, $without);
	my $from = -s $node->logfile;

	sql($start . "$call;" x 3);
	is(scalar(() = PostgreSQL::Test::Utils::slurp_file($node->logfile, $from) =~ /looked here/g),
		$without ? 1 : 3, $without ? "... but not without $without" : 'each call writes to the log');
}

for ([ 'plpgsql', 'BEGIN RETURN random(); END', 'calls the volatile function random()' ],
	[ 'sql', 'UPDATE item SET id = 1 RETURNING id', 'writes to "item"' ])
{
	my ($start, $call) = caller_of("int LANGUAGE $_->[0] AS '$_->[1]'");

	sql("$start $call");
	is(sql("SELECT last_reason FROM mlcache.stat_results WHERE query = '$call'"), "In $name() it $_->[2].", "a reason names the function that $_->[2]");
}

# Scenes cannot show this, since their database has the cache in both runs.
{
	my $session = MlcScenes::session($node);

	sql(q{CREATE SCHEMA staging; CREATE FUNCTION first() RETURNS item LANGUAGE plpgsql AS 'BEGIN RETURN item FROM item; END'});
	$session->run([ [ 'PREPARE p AS SELECT * FROM first(); EXECUTE p; EXECUTE p', 0 ] ]);
	sql('ALTER TABLE item ADD note text; CREATE TABLE staging.item ()');
	is(($session->run([ [ 'EXECUTE p', 0 ] ]))[1], '1|now', "a migration leaves a client's prepared statement alone") for 1 .. 3;
}

sql('CREATE DATABASE former');
$node->safe_psql('former', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE TABLE one AS SELECT 1');
$node->safe_psql('former', "SET mlcache.fault_points = 'results-admission=skip';" . 'SELECT current_database() FROM one;' x 3);
sql('ALTER DATABASE former RENAME TO latter');
is($node->safe_psql('latter', 'SELECT current_database() FROM one'), 'latter', 'a database shows its new name');

done_testing();

__DATA__
# a function of any volatility passes while it only reads
c: PL f(int) int: BEGIN IF $1 = 2 THEN UPDATE u SET v = v + 1; END IF; RETURN v FROM u; END
a! SELECT f(2)
a!
a! SELECT f(1)
b=
c: UPDATE u SET v = 7
b!

# simple expressions, also when they ran earlier in the transaction [observe-simple]
c: PL f() SETOF int STABLE: BEGIN RETURN QUERY EXECUTE 'SELECT id FROM "' || current_setting('app.name') || '"'; END
a: BEGIN; SET app.name = t; DO 'BEGIN PERFORM f(); END'
a! SELECT f()
a=
b: SET app.name = u
b!

# a cast that no plan shows [observe-casts]
c: CREATE TYPE pair AS (a int, b int)
c: CREATE FUNCTION pick(pair) RETURNS name LANGUAGE internal AS 'pg_client_encoding'; CREATE CAST (pair AS name) WITH FUNCTION pick AS ASSIGNMENT
c: PL f() name STABLE: DECLARE p pair := (1, 2); BEGIN RETURN p; END
a: SET client_encoding = latin1; BEGIN; DO 'BEGIN PERFORM f(); END'
a! SELECT f()
b!

# the check of a variable's domain [observe-checks]
c: SQL most() int STABLE: SELECT current_setting('app.most')::int
c: CREATE DOMAIN small AS int CHECK (VALUE <= most())
c: PL f() int STABLE: DECLARE n small := 2; BEGIN RETURN n; END
a: SET app.most = 2
a! SELECT f()
a=
a: SET app.most = 1
a! SELECT f() -- fails

# and one that the parser has run for a literal [notes-checked]
c: CREATE DOMAIN small AS int CHECK (VALUE <= current_setting('app.most')::int)
c: PL f() text STABLE: BEGIN RETURN '{2}'::small[]::text; END
a: SET app.most = 2
a! SELECT f()
a: SET app.most = 1
b: SET app.most = 1
a!
b! SELECT f() -- fails

# only what was taken from a token counts [results-key-vary]
c: PL claim(name text) text: BEGIN RETURN nullif(current_setting('app.token', true), '')::json ->> name; END
a: SET app.token = '{"sub": 1, "exp": 1}'
a! SELECT claim('sub')
a: SET app.token = '{"sub": 1, "exp": 2}'
a=
a: SET app.token = '{"sub": 2, "exp": 2}'
a!
a: SET app.token = 'torn'
a! SELECT claim('sub') -- fails

# also through a subquery, unless the whole of that is used
c: SQL token() jsonb STABLE: SELECT current_setting('app.token')::jsonb
a: SET app.token = '{"sub": 1, "exp": 1}'
a! SELECT (SELECT token()) FROM u
a! SELECT id FROM t WHERE id = ((SELECT token()) ->> 'sub')::int
a: SET app.token = '{"sub": 1, "exp": 2}'
a=
a! SELECT (SELECT token()) FROM u
a: SET app.token = '{"sub": 2, "exp": 2}'
a! SELECT id FROM t WHERE id = ((SELECT token()) ->> 'sub')::int

# a setting that an aggregate or an operator reads [observe-any-name]
c: CREATE AGGREGATE setting(text) (sfunc = text_larger, stype = text, finalfunc = current_setting);
	CREATE OPERATOR @@@ (rightarg = text, function = current_setting)
a: SET app.n1 = 1
a! SELECT setting('app.n' || id) FROM u
a! SELECT @@@ ('app.n' || id) FROM u
a: SET app.n1 = 2
a!
a! SELECT setting('app.n' || id) FROM u

# the current schema, until an earlier one comes
a: SET search_path = SCENE_first, SCENE
a! SELECT current_schema, current_database() FROM u
a=
c: CREATE SCHEMA SCENE_first
a!

# of computed names only those that were read [observe-params]
c: PL f(name text) text STABLE: BEGIN RETURN current_setting(format('app.%s', name), true); END
a! SELECT f('a'), f('b')
a: SET app.c = 1
a=
a: SET app.b = 1
a!

# and all if they are not known [observe-any-name]
c: PL f(name text) text STABLE: BEGIN name := current_setting(name, true); RETURN name; END
a: SET app.a = 'app.b'
a! SELECT f('app.a')
a=
a: SET app.a = 'app.c'
a!

# a function's own settings are not its reader's [observe-own-settings]
c: SQL f() bool STABLE SET app.a = 1: SELECT current_setting('app.a') = current_setting('app.b')
a: SET app.a = 0; SET app.b = 1
a! SELECT f()
a=
a: SET app.b = 2
a!

# a SET clause leaves its custom setting defined, whose value splits nothing
c: SQL f() bigint STABLE SET app.a = 1: SELECT count(*) FROM t
a! SELECT f()
b!
b: SELECT current_setting('app.a')
b: SET app.a = 2
b= SELECT f()

# the settings of PL/pgSQL [observe-plpgsql-settings]
c: PL f() int STABLE: BEGIN ASSERT false; RETURN 1; END
a: SET plpgsql.check_asserts = off
a! SELECT f()
a=
b! SELECT f() -- fails

# the clock is a value, in defaults too, and a plain date is no clock
c: PL f(at timestamptz DEFAULT date_trunc('millennium', now())) date: DECLARE d date := date_trunc('century', current_date);
	BEGIN RETURN greatest(d, at); END
a! SELECT f()
b=
a! SELECT ('2020-01-0' || id)::date FROM t
b=

# a missing setting is caught, and those who have it keep their entries
c: PL f() text STABLE: BEGIN RETURN current_setting('app.token')::json ->> 'sub'; EXCEPTION WHEN undefined_object THEN RETURN ''; END
a! SELECT f()
b: SET app.token = '{"sub": 1}'
b!
a=
b=

# the rows of a statement that has failed [observe-aborted]
c: PL f() int STABLE: BEGIN RETURN 1 / v FROM u; EXCEPTION WHEN OTHERS THEN RETURN 0; END
a! SELECT f()
a=
c: UPDATE u SET v = 1
a!

# the objects of one that has no plan [observe-unplanned]
c: CREATE TYPE mood AS ENUM ()
c: PL f() text STABLE: BEGIN RETURN 'glad'::mood; EXCEPTION WHEN OTHERS THEN RETURN ''; END
a! SELECT f()
a=
c: ALTER TYPE mood ADD VALUE 'glad'
a!

# a setting that the planner has missed for an estimate [notes-estimates]
c: PL f() int STABLE: BEGIN RETURN v FROM t WHERE w = current_setting('app.id')::int LIMIT 1; EXCEPTION WHEN OTHERS THEN RETURN -1; END
a! SELECT f()
a=
a: SET app.id = 0
a!

# an error beside a folded call
c: PL g() int IMMUTABLE: BEGIN RETURN 0; END
c: PL f() int STABLE: BEGIN RETURN 1 / g(); EXCEPTION WHEN OTHERS THEN RETURN -1; END
a! SELECT f()
a=
c: PL g() int IMMUTABLE: BEGIN RETURN 1; END
a!

# more expressions than a key has room for
c: PL g(int) int STABLE: BEGIN RETURN $1 + current_setting('app.id')::int; END
c: SQL f(int) int STABLE: SELECT g($1) FROM u WHERE id = current_setting('app.id')::int
a: SET app.id = 1
a! SELECT sum(f(n)) FROM generate_series(1, 100) n
a=
a: SET app.id = 2
a!

# an error that need not repeat [observe-errors]
c: PL f() int STABLE: BEGIN RETURN count(*) FROM later_SCENE; EXCEPTION WHEN OTHERS THEN RETURN -1; END
a! SELECT f()
c: CREATE TABLE later_SCENE ()
a!

# memberships, also those that lend no rights
a! SELECT pg_has_role('two', 'one', 'MEMBER') FROM u
a=
c: GRANT one TO two
a!
c: REVOKE one FROM two
a!

# parallel workers may run trusted C, and no body [observe-workers]
c: PL f(int) int STABLE PARALLEL SAFE: BEGIN RETURN sum(v) FROM t; END
a: SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET parallel_leader_participation = off; ALTER TABLE u SET (parallel_workers = 1);
	INSERT INTO u SELECT 1, 1 FROM generate_series(1, 9); ALTER TABLE u SET (parallel_workers = 2)
a! SELECT max(v::text::public.citext::text) FROM u
a=
a! SELECT sum(f(v)) FROM u
c: UPDATE t SET v = 1
a!

# what an inlined function calls [reach-inlined]
c: SQL g() int STABLE: SELECT 1
c: SQL f() int STABLE: SELECT g()
a! SELECT f()
a=
c: SQL g() int STABLE: SELECT 2
a!

# what a folded call has called, outside any load [notes-folded-tags]
c: PL g() int STABLE: BEGIN RETURN 1; END
c: PL f() int IMMUTABLE: BEGIN RETURN g(); END
a: SET plan_cache_mode = force_generic_plan; PREPARE p AS SELECT f() + $1
b: SET plan_cache_mode = force_generic_plan; PREPARE p AS SELECT f() + $1
a! EXECUTE p(1)
a=
c: PL g() int STABLE: BEGIN RETURN 2; END
b!

# a plan keeps the formats of its parser [notes-formats]
c: PL f() timestamptz STABLE: BEGIN RETURN timestamptz '2020-01-01'; END
c: PL g() bool STABLE: BEGIN RETURN v = NULL FROM u; END
a! SELECT f()
a=
a: SET TimeZone = 'America/Lima'
b: SET TimeZone = 'America/Lima'
a!
a!
b!
a: RESET TimeZone; SET mlcache.result_cache = off
a!
d: SET transform_null_equals = on
d! SELECT g()
d: RESET transform_null_equals
d!
e!

# and those of the output that it has folded [notes-output]
c: PL f() text STABLE: BEGIN RETURN bytea 'a'::text; END
a! SELECT f()
a: SET DateStyle = dmy
a!
a=
a: SET bytea_output = escape
b: SET DateStyle = dmy; SET bytea_output = escape
a!
b!

# and the meaning of a backslash [notes-backslash]
c: PL f() text STABLE: BEGIN RETURN '\101'; END
a! SELECT f()
a: SET standard_conforming_strings = off; SET escape_string_warning = off; DISCARD PLANS
b: SET standard_conforming_strings = off; SET escape_string_warning = off
a!
b!

# a function keeps the table that another now hides [notes-sweep]
c: CREATE SCHEMA SCENE_first
c: PL f() int STABLE SET search_path = SCENE_first, SCENE: BEGIN RETURN v FROM u; END
a! SELECT f()
c: CREATE TABLE SCENE_first.u AS SELECT 5 AS v
a: select 1
a? DISCARD PLANS
a!
b=

# and so does a prepared statement that has inlined it [notes-meanings]
c: CREATE SCHEMA SCENE_first
c: SQL f() SETOF int STABLE: SELECT v FROM u
a: SET search_path = SCENE_first, SCENE; PREPARE p AS SELECT * FROM f()
b: SET search_path = SCENE_first, SCENE; PREPARE p AS SELECT * FROM f()
a! EXECUTE p
c: CREATE TABLE SCENE_first.u AS SELECT 5 AS v
a: select 1
a!
b!

# a plan keeps the right to call what it has inlined [notes-rights]
c: SQL g() int STABLE: SELECT 1
c: PL f() int STABLE: BEGIN RETURN g(); END
c: REVOKE ALL ON FUNCTION g FROM PUBLIC
a! SELECT f()
a: SET ROLE one
a!
b: SET ROLE one
b! SELECT f() -- fails

# a transaction keeps the right to call the rest [observe-rights]
c: PL f() text STABLE: BEGIN RETURN to_char(1, '9'); END
c: REVOKE ALL ON FUNCTION to_char(int, text) FROM PUBLIC
a: BEGIN
a! SELECT f()
a: SET ROLE one
a!
b: SET ROLE one
b! SELECT f() -- fails

# a statement keeps the right to use a schema [notes-schemas]
c: CREATE SCHEMA SCENE_own; ALTER TABLE u SET SCHEMA SCENE_own
c: PL f() int STABLE: BEGIN RETURN v FROM SCENE_own.u; END
a! SELECT f()
a: SET ROLE one
a!
b: SET ROLE one
b! SELECT f() -- fails

# a function keeps the types of its variables [observe-compiled]
c: PL f() text STABLE: DECLARE n u.v%TYPE := 1.4; BEGIN RETURN n; END
a! SELECT f()
a=
c: ALTER TABLE u ALTER v TYPE numeric
a: select 1
a!
b!
b=

# which no plan names [observe-copied-types]
c: PL f() text STABLE: DECLARE n u.v%TYPE := 1.4; BEGIN RETURN n; END
a! SELECT f()
c: ALTER TABLE u ALTER v TYPE numeric
b!

# a prepared statement keeps its columns through a migration [results-key-columns]
c: PL f() u STABLE: BEGIN RETURN (1, 2); END
a: PREPARE p AS SELECT to_json(r) FROM (SELECT * FROM f()) r
c: ALTER TABLE u RENAME v TO w
b: PREPARE p AS SELECT to_json(r) FROM (SELECT * FROM f()) r
b! EXECUTE p
a!

# DDL on other tables keeps nothing from being stored
c: PL f() int STABLE: BEGIN RETURN v FROM u; END
a: BEGIN; TABLE u
c: TRUNCATE t; ALTER TABLE t ADD x int
a! SELECT f()
a=

# but DDL on its own that the loader has not heard of does [results-catalogs]
c: CREATE TABLE p (LIKE u) PARTITION BY LIST (id); CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2)
a: PREPARE p AS SELECT count(*) FROM p
a! EXECUTE p
c: INSERT INTO p VALUES (2, 2)
a@ results-before-load
a&
c: ALTER TABLE p ATTACH PARTITION u FOR VALUES IN (1)
a<
a!

# a transaction goes on with a function that was dropped and made again [results-dropped]
c: CREATE DOMAIN positive AS int CHECK (VALUE > 0)
c: PL f() positive STABLE: BEGIN RETURN 1; END
a: PREPARE p AS SELECT f(); BEGIN
a! EXECUTE p
c: DROP FUNCTION f; CREATE FUNCTION f() RETURNS positive STABLE RETURN 1
a!

# a setting that only a cast reads
c: CREATE TYPE owned AS (tenant text)
c: PL own(int) owned STABLE: BEGIN RETURN ROW(current_setting('app.tenant')); END
c: CREATE CAST (int AS owned) WITH FUNCTION own
c: PL f() text STABLE: BEGIN RETURN 1::owned; END
a: SET app.tenant = north
a! SELECT f()
a=
a: SET app.tenant = south
a!

# one that a plan reads under a SET clause, and then without it
c: PL g() text STABLE: BEGIN RETURN current_setting('app.tenant'); END
c: PL pinned() text STABLE SET app.tenant = west: BEGIN RETURN g(); END
a: SET app.tenant = north
a! SELECT pinned(), g()
a=
a: SET app.tenant = south
a!

# one that a cast reads inside a folded call
c: CREATE TYPE owned AS (tenant text)
c: PL own(int) owned STABLE: BEGIN RETURN ROW(current_setting('app.tenant')); END
c: CREATE CAST (int AS owned) WITH FUNCTION own
c: PL f() text IMMUTABLE: BEGIN RETURN 1::owned; END
a: SET app.tenant = north
a! SELECT f()
b: SET app.tenant = south
b!

# a row type that a session has compiled for another tenant
c: CREATE SCHEMA SCENE_south; CREATE TABLE SCENE_south.u AS SELECT 7 AS v, 8 AS id
c: PL f() int STABLE: DECLARE r u%ROWTYPE; BEGIN SELECT * INTO r FROM u; RETURN r.v; END
a! SELECT f()
a: SET search_path = SCENE_south, SCENE
a!
b: SET search_path = SCENE_south, SCENE
b!
b=

# a statement that each session has prepared in its own way
c: PL f() int: DECLARE n int; BEGIN EXECUTE 'EXECUTE mine' INTO n; RETURN n; END
a: PREPARE mine AS SELECT 1
a! SELECT f()
b: PREPARE mine AS SELECT 2
b!

# a reader who asks for stricter checks
c: PL f() int STABLE: DECLARE n int; BEGIN SELECT v INTO n FROM t; RETURN n; END
a! SELECT f()
a=
b: SET plpgsql.extra_errors = too_many_rows
b! SELECT f() -- fails
