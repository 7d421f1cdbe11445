# MlcFunctions.pm
#	  Writes random functions in SQL and PL/pgSQL, and the changes that concern them.
#
# A function takes a number k and returns text.  At its heart is a source: something that it
# reads or does.  Around that lie routes, by each of which one function reaches another.
#
# In these texts {a|b} is a random choice, and # a name that is new.  A time is shown as
# <seconds>, so that a test can tell whether it is the present.
package MlcFunctions;

use strict;
use warnings;

our $SCHEMA = <<'SQL';
CREATE SCHEMA front; CREATE SCHEMA app; CREATE SCHEMA vault; SET search_path = app;
CREATE TABLE item AS SELECT n AS id, n AS v, text '2020-01-02' AS due FROM generate_series(1, 2) n;
CREATE TABLE doc AS SELECT n AS id, (ARRAY['ann', 'bob'])[n % 2 + 1] AS owner FROM generate_series(1, 5) n;
ALTER TABLE doc ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON doc USING (owner = current_user); CREATE POLICY every ON doc TO staff USING (true);
CREATE TABLE form (a numeric(5, 1)); CREATE TABLE log (n int); CREATE SEQUENCE counter;
CREATE TABLE vault.secret AS SELECT 7 AS v;
CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE DOMAIN small AS int;
CREATE DOMAIN mine AS int CHECK (VALUE::text = current_setting('app.tenant', true));
CREATE FUNCTION digest(text) RETURNS int IMMUTABLE RETURN hashtext(regexp_replace(coalesce($1, ''), '<.*>', '')) & 15;
CREATE TYPE of_mine AS (m mine);
CREATE FUNCTION as_mine(int) RETURNS mine STABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
CREATE FUNCTION as_time(text) RETURNS timestamptz STABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
CREATE FUNCTION helper(bigint) RETURNS text STABLE LANGUAGE sql AS 'SELECT text ''first''';
CREATE FUNCTION fixed() RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN ''first''; END';
CREATE FUNCTION guarded() RETURNS text STABLE LANGUAGE sql AS 'SELECT text ''in''';
REVOKE EXECUTE ON FUNCTION guarded, to_hex(int) FROM PUBLIC; GRANT EXECUTE ON FUNCTION guarded, to_hex(int) TO ann, staff;
CREATE TYPE client AS ENUM ('it');
CREATE FUNCTION encoding_of(client) RETURNS name STABLE LANGUAGE internal AS 'pg_client_encoding';
CREATE CAST (client AS name) WITH FUNCTION encoding_of AS ASSIGNMENT;
CREATE FUNCTION v_of(int) RETURNS int STABLE PARALLEL SAFE LANGUAGE sql AS 'SELECT v FROM item WHERE id = $1';
CREATE FUNCTION in_worker(int) RETURNS int STABLE SET parallel_setup_cost = 0 SET parallel_tuple_cost = 0 SET min_parallel_table_scan_size = 0
  SET parallel_leader_participation = off LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT max(v_of(n)) FROM wide WHERE n = $1); END';
CREATE TABLE wide WITH (parallel_workers = 2) AS SELECT generate_series(1, 2) AS n;
GRANT USAGE ON SCHEMA front, app TO PUBLIC; GRANT USAGE ON SCHEMA vault TO ann, staff;
SQL

# What begins with SET is done by one session, and the rest by a migration.
my %CHANGES = (
	rows => [ 'UPDATE app.item SET v = v + 1', 'UPDATE app.item SET v = 0 WHERE id = {1|2}' ],
	due => ["UPDATE app.item SET due = '{now|NOW|2021-03-04}'"],
	table => [ '{REVOKE SELECT ON app.item FROM|GRANT SELECT ON app.item TO} PUBLIC', 'CREATE TABLE front.item AS SELECT id, 9 AS v, due FROM app.item' ],
	tenant => ["SET app.tenant = '{1|2|x}'"],
	claims => [q{SET app.claims = '[{1|2}, {10|11|12}]'}],
	role => [ 'SET role = {ann|bob}', '{GRANT staff TO|REVOKE staff FROM} ann, bob' ],
	caller => ['SET role = {ann|bob}'],
	encoding => ['SET client_encoding = {utf8|sql_ascii}'],
	policy => [ 'ALTER POLICY own ON doc USING (id > {1|2|3})', 'ALTER ROLE ann {|NO}BYPASSRLS', 'ALTER TABLE doc OWNER TO {ann|staff}' ],
	vault => [ 'SET role = {ann|bob}', '{REVOKE USAGE ON SCHEMA vault FROM|GRANT USAGE ON SCHEMA vault TO} ann' ],
	form => [ 'ALTER TABLE form ADD # int', 'ALTER TABLE form ALTER a TYPE {int|numeric(5, 2)}', 'ALTER TABLE form RENAME TO #; CREATE TABLE form (a int)' ],
	mood => [ "ALTER TYPE mood ADD VALUE '{#|calm}'", "ALTER TYPE mood RENAME VALUE 'sad' TO '#'" ],
	small => [ 'ALTER DOMAIN small ADD CONSTRAINT tiny CHECK (VALUE < 0)', 'ALTER DOMAIN small DROP CONSTRAINT tiny' ],
	helper => [
		"CREATE OR REPLACE FUNCTION {app|front}.helper({int|bigint}) RETURNS text STABLE LANGUAGE sql AS 'SELECT text ''#'''",
		'REVOKE EXECUTE ON FUNCTION app.helper(bigint) FROM PUBLIC; GRANT EXECUTE ON FUNCTION app.helper(bigint) TO {ann|staff}'
	],
	fixed => [
		"CREATE OR REPLACE FUNCTION {app|front}.fixed() RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN ''#''; END'",
		'REVOKE EXECUTE ON FUNCTION app.fixed FROM PUBLIC; GRANT EXECUTE ON FUNCTION app.fixed TO ann'
	],
	missing => [ 'CREATE TABLE missing AS SELECT 1 AS v', 'DROP TABLE missing' ],
	zone => ["SET TimeZone = '{UTC|Asia/Tokyo|America/Lima}'"],
	style => ["SET DateStyle = 'ISO, {DMY|MDY}'"],
	nulls => [ 'SET transform_null_equals = {on|off}', 'SET array_nulls = {on|off}' ],
	output => [ 'SET bytea_output = {hex|escape}', 'SET extra_float_digits = {-3|1}' ],
	strings => ['SET standard_conforming_strings = {on|off}'],
	asserts => ['SET plpgsql.check_asserts = {on|off}'],
	strict => ["SET plpgsql.extra_errors = '{none|too_many_rows}'"],
	conflict => ['SET plpgsql.variable_conflict = {use_column|use_variable}'],
	messages => ['SET client_min_messages = {log|notice|error}'],
	other => [ 'SET search_path = {app|front, app}', "SET application_name = '#'", 'CREATE TABLE # ()', 'TRUNCATE log' ]);

# "+" if its calls should hit, "!" if they have effects; the changes that concern it; and an expression, or a block that sets r.
my @SOURCES = map { [/^([-+!]) ([\w ]*): (.*)/] } split /\n/, <<'SOURCES';
+ rows table: (SELECT v FROM item WHERE id = k)
+ rows: (SELECT 6 / min(v) FROM item)
+ role policy: (SELECT count(*) FROM doc)
+ vault: (SELECT v FROM vault.secret)
+ tenant: current_setting('app.tenant'{|, true})
+ tenant: '"' || current_setting('app.' || left('tenant', k + 9), true)
+ tenant rows: (SELECT v FROM item WHERE id = current_setting('app.tenant')::int)
+ claims: current_setting('app.claims')::json{|b} ->> {0|k - 1}
+ claims: (current_setting('app.claims')::json ->> 0) || CASE k WHEN 1 THEN current_setting('app.claims') ELSE '' END
+ role: {current_user|pg_has_role('staff', 'member')}
- role table: has_table_privilege('item', 'select')
- other: current_setting('application_name')
+ form: json_populate_record(NULL::form, json_build_object('a', 1))
+ mood: {enum_range(NULL::mood)|'sad'::mood}
+ small: {k|1}::small
+ tenant: {k|1}::mine
+ helper role: helper(k)
+ fixed role: fixed()
+ zone: {timestamptz '2020-01-02 03:04'|to_timestamp(k)}
+ style: {date '01/02/2020'|('01/02/202' || k)::date}
+ nulls: concat(k = NULL, (text(E'\x7bNULL\x7d')::text[])[1], (E'\x7bNULL\x7d'::text[])[1])
+ output: {bytea 'a'|1 / 3::float8}
+ tenant: BEGIN SELECT v INTO r FROM item WHERE id = current_setting('app.tenant')::int; EXCEPTION WHEN OTHERS THEN r := 'nobody'; END
+ strings: length('a\\b')
- : SHOWN({now()|clock_timestamp()|current_timestamp|statement_timestamp()})
- : SHOWN({timestamptz 'now'|timestamptz E'n\157w'})
- : SHOWN({('n' || 'ow')::timestamptz|lower(concat('[no', 'w,)')::tstzrange)})
- due: (SELECT SHOWN(due::timestamptz) FROM item WHERE id = k)
! : nextval('counter')
! tenant: set_config('app.seen', concat(current_setting('app.seen', true), k), false) <> ''
+ form: DECLARE f form{%ROWTYPE|}; BEGIN f.a := 1.234; r := f; END
+ form: DECLARE a form.a%TYPE := 1.234; BEGIN r := a; END
+ form: DECLARE f form%ROWTYPE; BEGIN SELECT 1 INTO f; r := to_json(f); END
+ small: DECLARE s small; BEGIN {s := k|SELECT k INTO s}; r := 'fits'; END
+ tenant: DECLARE m mine; BEGIN {m := k|SELECT k INTO m|EXECUTE 'SELECT text ''1''' INTO m}; r := 'fits'; END
+ mood: DECLARE m mood; BEGIN SELECT text 'sad' INTO m; r := 'fits'; END
+ style: DECLARE d date; t text := '01/02/2020'; BEGIN {d := t|SELECT t INTO d}; r := d; END
- : DECLARE d timestamptz; t text := reverse('won'); BEGIN {d := t|SELECT t INTO d|FOREACH d IN ARRAY ARRAY[t] LOOP END LOOP}; r := SHOWN(d); END
- due: DECLARE d timestamptz; BEGIN FOR d IN SELECT due FROM item LOOP r := SHOWN(d); END LOOP; END
+ rows: BEGIN SELECT 1 / (v - k) INTO r FROM item WHERE id = k; EXCEPTION WHEN division_by_zero THEN r := 'zero'; END
+ tenant: BEGIN r := current_setting('app.tenant')::int; EXCEPTION WHEN OTHERS THEN r := SQLERRM; END
- missing: BEGIN SELECT v INTO r FROM missing; EXCEPTION WHEN undefined_table THEN r := 'none'; END
- vault: BEGIN SELECT v INTO r FROM vault.secret; EXCEPTION WHEN insufficient_privilege THEN r := 'denied'; END
+ fixed: BEGIN r := 1 / (length(fixed()) - 5); EXCEPTION WHEN division_by_zero THEN r := 'zero'; END
+ mood: BEGIN r := 'calm'::mood; EXCEPTION WHEN invalid_text_representation THEN r := 'no mood'; END
+ tenant claims: DECLARE s text; BEGIN FOREACH s IN ARRAY ARRAY['app.tenant', 'app.claims'] LOOP r := concat(r, current_setting(s)); END LOOP; END
+ tenant claims: (SELECT string_agg(current_setting('app.' || s), '') FROM unnest(ARRAY['tenant', 'claims']) s)
+ tenant claims: current_setting('app.claims')::json ->> (current_setting('app.tenant')::int - 1)
+ caller: {guarded()|to_hex(k)}
- encoding: DECLARE n name; BEGIN SELECT 'it'::client INTO n; r := n; END
+ tenant: {json_populate_record(NULL::of_mine, json_build_object('m', k))|concat('(', k, ')')::of_mine|'(1)'::of_mine|ARRAY[k]::mine[]|as_mine(k)}
- due: (SELECT SHOWN({as_time(due)|(SELECT t FROM json_to_record(json_build_object('t', due)) j(t timestamptz))}) FROM item WHERE id = k)
- tenant: BEGIN EXECUTE 'SHOW app.tenant' INTO r; END
- missing: to_regclass('missing') IS NULL
+ rows: BEGIN PERFORM FROM item WHERE v = k; {r := FOUND|GET DIAGNOSTICS r = ROW_COUNT}; END
+ conflict: DECLARE v int := 7; BEGIN SELECT v INTO r FROM item WHERE id = k; END
- rows: in_worker(k)
+ asserts: BEGIN ASSERT k < 0; r := 'passed'; END
+ strict: BEGIN SELECT v INTO r FROM item ORDER BY id; END
! messages: BEGIN RAISE {LOG|NOTICE|WARNING} 'called with %', k; END
! : BEGIN INSERT INTO log VALUES (k); r := 'logged'; END
! tenant: BEGIN SET LOCAL app.tenant = '2'; r := current_setting('app.tenant'); END
SOURCES

# Blocks that set r to the expression EXPR.  QUERY is a string that selects it.
my @BLOCKS = split /\n/, <<'BLOCKS';
BEGIN r := EXPR; END
BEGIN RETURN EXPR; END
DECLARE d text := EXPR; BEGIN r := d; END
BEGIN SELECT EXPR INTO r; END
BEGIN EXECUTE QUERY INTO r USING k; END
BEGIN FOR r IN {SELECT EXPR|EXECUTE QUERY USING k} LOOP END LOOP; END
DECLARE c refcursor; BEGIN OPEN c FOR SELECT EXPR; FETCH c INTO r; CLOSE c; END
BEGIN IF k = 1 THEN r := EXPR; END IF; END
BEGIN r := EXPR; EXCEPTION WHEN data_exception OR check_violation THEN r := SQLSTATE; END
BEGIN RAISE '%', EXPR; EXCEPTION WHEN raise_exception THEN r := SQLERRM; END
BEGIN RAISE USING DETAIL = concat(EXPR); EXCEPTION WHEN raise_exception THEN GET STACKED DIAGNOSTICS r = PG_EXCEPTION_DETAIL; END
BEGIN EXECUTE 'SELECT $1' INTO r USING EXPR; END
DECLARE c CURSOR (t text) FOR SELECT t AS u; BEGIN FOR o IN c(EXPR) LOOP r := o.u; END LOOP; END
BEGIN FOR i IN 0 .. digest(EXPR) LOOP r := i; END LOOP; END
BEGIN CASE digest(EXPR) % 3 WHEN 0 THEN r := 0; WHEN 1 THEN r := 1; ELSE END CASE; END
BEGIN IF k < 0 THEN ELSIF digest(EXPR) > 7 THEN r := 'high'; END IF; END
BEGIN FOR i IN 0 .. 2 LOOP r := i; EXIT WHEN digest(EXPR) % 3 = i; END LOOP; END
BLOCKS

# Objects through which the function FUNC is called, and an expression or a block that uses them.
my $CAST = 'CREATE TYPE # AS (t text); CREATE FUNCTION to_#(int) RETURNS # STABLE LANGUAGE sql AS $$SELECT FUNC($1)$$;'
  . 'CREATE CAST (int AS #) WITH FUNCTION to_# AS ASSIGNMENT';
my @ROUTES = (
	[ '', 'FUNC({k|1})' ],
	[ $CAST, '(k::#).t' ],
	[ "$CAST; CREATE TYPE of_# AS (c #)", 'DECLARE o of_#; BEGIN SELECT k INTO o; r := (o.c).t; END' ],
	[ 'CREATE DOMAIN # AS int; CREATE FUNCTION of_#(#) RETURNS text LANGUAGE sql AS $$SELECT FUNC($1)$$; CREATE OPERATOR !! (function = of_#, rightarg = #)',
		'!! k::#' ],
	[ 'CREATE FUNCTION #(t text DEFAULT FUNC(1)) RETURNS text STABLE LANGUAGE plpgsql AS $$BEGIN RETURN t; END$$', '#()' ],
	[ q{CREATE TYPE # AS ENUM ('e'); CREATE FUNCTION of_#(#) RETURNS json STABLE LANGUAGE sql AS $$SELECT to_json(concat(FUNC(1)))$$;}
		  . 'CREATE CAST (# AS json) WITH FUNCTION of_#', "to_json(ARRAY['e'::#]) ->> 0" ],
	[ 'CREATE DOMAIN # AS int CHECK (digest(FUNC(VALUE)) > 7)',
		"BEGIN DECLARE d # := k; BEGIN r := 'fits'; END; EXCEPTION WHEN check_violation THEN r := 'fails'; END" ],
	[ 'CREATE VIEW # AS SELECT n, FUNC(n) AS t FROM generate_series(1, 2) n', '(SELECT t FROM # WHERE n = k)' ],
	[ 'CREATE FUNCTION #(int) RETURNS SETOF text STABLE LANGUAGE {sql AS $$SELECT FUNC($1)|plpgsql AS $$BEGIN RETURN QUERY SELECT FUNC($1); END}$$',
		'(SELECT t FROM #(k) t)' ],
	[ 'CREATE FUNCTION step_#(text, int) RETURNS text LANGUAGE sql AS $$SELECT FUNC($2)$$; CREATE AGGREGATE #(int) (sfunc = step_#, stype = text)',
		'(SELECT #(n) FROM generate_series(k, k) n)' ],
	[ 'CREATE TABLE # AS SELECT generate_series(0, 15) AS n; ALTER TABLE # ENABLE ROW LEVEL SECURITY;'
		  . 'CREATE POLICY p ON # USING (n = (SELECT digest(FUNC(1))))',
		'(SELECT max(n) FROM #)' ]);

my $names;

sub pick { return $_[ rand @_ ] }
sub sources { return scalar @SOURCES }

# The texts get one new name between them.
sub expand
{
	my $name = 'n' . ++$names;

	return map { s/\{(.*?)\}/pick(split m{(?<!\|)\|(?!\|)}, $1, -1)/ger =~ s/#/$name/gr } @_;
}

sub is_block { return $_[0] =~ /^(DECLARE|BEGIN) / }

# The string is cut anywhere, so that its words tell nothing.
sub query_of
{
	my $query = "SELECT $_[0]" =~ s/\bk\b/\$1/gr;
	my $cut = int rand length $query;

	return join ' || ', map { "E'" . s/(['\\])/$1$1/gr . "'" } substr($query, 0, $cut), substr($query, $cut);
}

# Adds a function with this expression or block to the program, and returns its name.
sub add_function
{
	my ($program, $code) = @_;
	my ($name, $label) = expand('#', '{STABLE|STABLE|STABLE|VOLATILE|VOLATILE|VOLATILE|IMMUTABLE}');
	my ($option) = rand() < 0.7 ? '' : expand("{SECURITY DEFINER|STRICT|SET search_path = app|SET app.tenant = '2'|SET TimeZone = 'Asia/Dubai'}");
	my $body;

	# A false IMMUTABLE has the planner make the call, as often as it happens to plan.
	$label = 'VOLATILE' if $label eq 'IMMUTABLE' && $program->{acts};
	@$program{qw(harmless freezes)} = (0, 1) if $label eq 'IMMUTABLE';
	$code = "($code)::text" unless is_block($code);
	if (!is_block($code) && rand() < 0.35)
	{
		$body = 'sql ' . pick("AS \$\$SELECT $code\$\$", "AS \$\$SELECT 1; SELECT $code\$\$", "BEGIN ATOMIC SELECT $code; END");
	}
	else
	{
		$code = (expand(pick(@BLOCKS)))[0] =~ s/EXPR|(QUERY)/$1 ? query_of($code) : $code/er unless is_block($code);
		$body = "plpgsql AS \$\$DECLARE r text; BEGIN $code; RETURN r; END\$\$";
	}
	push @{ $program->{objects} }, "CREATE FUNCTION $name(k int) RETURNS text $label $option LANGUAGE $body";
	return $name;
}

# Seeds take the sources in turn.  Returns {objects, query of $1, harmless, freezes}.
# "freezes": its plans keep the values or rights of their time, through changes that PostgreSQL does not follow.
sub program
{
	my ($seed) = @_;
	my ($sign, $topics, $source) = @{ $SOURCES[ $seed % @SOURCES ] };
	my $program = { harmless => $sign eq '+', acts => $sign eq '!', topics => [ split ' ', $topics ] };

	# The first numbers of neighbouring seeds would be alike.
	srand($seed**2 * 7919 % 2**31);
	$names = 0;
	($source) = expand($source);
	$program->{freezes} = $topics =~ /zone|style|nulls|output|strings|conflict|caller/;
	$source =~ s/SHOWN(\((?:[^()']++|'[^']*'|(?1))*\))/'<' || extract(epoch FROM $1) || '>'/;

	my $code = add_function($program, $source) . '(k)';

	for my $level (reverse 1 .. pick(0, 1, 1, 2))
	{
		my $function = $code =~ s/\(k\)//r;

		(my $objects, $code) = map { s/FUNC\b/$function/gr } expand(@{ pick(@ROUTES) });
		push @{ $program->{objects} }, $objects || ();
		$code = add_function($program, $code) . '(k)' if $level > 1 || is_block($code) || rand() < 0.6;
	}
	$program->{query} = "SELECT $code FROM (VALUES (0)) one" =~ s/\bk\b/\$1/gr;
	return $program;
}

# Mostly one that concerns the program, and none of those given, which would change nothing.
sub change
{
	my ($program, @in_force) = @_;
	my @topics = @{ $program->{topics} };
	my ($sql) = expand(pick(@{ $CHANGES{ pick(@topics && rand() < 0.9 ? @topics : sort keys %CHANGES) } }));

	return (grep { $_ eq $sql } @in_force) ? change(@_) : $sql;
}

1;
