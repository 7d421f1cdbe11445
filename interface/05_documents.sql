-- Documents: the cached results of attached queries.

CREATE FUNCTION mlcache.attach_query(
	key text,
	query text,
	action text DEFAULT 'invalidate',
	ttl interval DEFAULT NULL,
	reads regclass[] DEFAULT NULL,
	shape text DEFAULT 'rows',
	consistency text DEFAULT 'eventual',
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT 'error',
	negative_ttl interval DEFAULT NULL,
	servers name[] DEFAULT NULL,
	stale interval DEFAULT NULL)
RETURNS TABLE (relation regclass, reach text, detail text)
AS 'MODULE_PATHNAME', 'mlc_sql_attach_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.attach_query(text, text, text, interval, regclass[], text, text, text, text, interval, name[], interval)
IS 'caches the result of a query under a key template. Returns a row for each table, which says how mlcache finds the keys that a change affects';

CREATE FUNCTION mlcache.alter_query(
	key text,
	query text DEFAULT NULL,
	shape text DEFAULT NULL,
	reads regclass[] DEFAULT NULL,
	ttl interval DEFAULT NULL,
	negative_ttl interval DEFAULT NULL,
	stale interval DEFAULT NULL,
	action text DEFAULT NULL,
	consistency text DEFAULT NULL,
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT NULL,
	reset name[] DEFAULT NULL)
RETURNS TABLE (relation regclass, reach text, detail text)
AS 'MODULE_PATHNAME', 'mlc_sql_alter_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.alter_query
IS 'changes the query or the options that are given, and unsets those named in reset; returns what attach_query() does';

CREATE FUNCTION mlcache.explain_query(key text, query text,
	ttl interval DEFAULT NULL, reads regclass[] DEFAULT NULL)
RETURNS TABLE (relation regclass, reach text, detail text)
AS 'MODULE_PATHNAME', 'mlc_sql_explain_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.explain_query(text, text, interval, regclass[])
IS 'what attach_query() would return, without attaching anything';

CREATE FUNCTION mlcache.detach_query(key text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_detach_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.detach_query(text)
IS 'removes an attached query and its documents';

CREATE VIEW mlcache.documents WITH (security_barrier) AS
SELECT r.key, d.query, d.shape, r.action, r.consistency,
	   r.ttl OPERATOR(pg_catalog.*) interval '1 ms' AS ttl, d.reads, r.relation AS view, d.rule
FROM mlcache.document d JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) d.rule
WHERE (SELECT mlcache.shows_all('documents'))
	OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
		WHERE oid OPERATOR(pg_catalog.=) r.relation::oid);
COMMENT ON VIEW mlcache.documents
IS 'attached queries, as they were written';
GRANT SELECT ON mlcache.documents TO pg_monitor, mlcache_admin;
GRANT SELECT (key, query, shape, action, consistency, ttl, reads, view, rule)
	ON mlcache.documents TO PUBLIC;

CREATE VIEW mlcache.document_sources WITH (security_barrier) AS
SELECT h.key, s.relation, s.reach, s.detail, s.depth, r.capture, s.columns, r.filter,
	   (SELECT pg_catalog.string_agg(line, ' ' ORDER BY line)
		FROM (SELECT pg_catalog.format('CREATE INDEX ON %s (%s);', t,
				  pg_catalog.string_agg(DISTINCT pg_catalog.quote_ident(c), ', '))
			  FROM ROWS FROM (pg_catalog.unnest(s.searched_tables),
							  pg_catalog.unnest(s.searched_columns)) u (t, c)
			  GROUP BY t
			  HAVING NOT pg_catalog.bool_or(EXISTS (
				  SELECT FROM pg_catalog.pg_index i, pg_catalog.pg_attribute a
				  WHERE (i.indrelid, a.attrelid, a.attnum, a.attname)
						OPERATOR(pg_catalog.=) (t::oid, t::oid, i.indkey[0], c)
					  AND i.indisvalid))) m (line)) AS missing_index,
	   s.rule
FROM mlcache.document d
	JOIN mlcache.rule h ON h.id OPERATOR(pg_catalog.=) d.rule
	CROSS JOIN ROWS FROM (pg_catalog.unnest(d.source_rules), pg_catalog.unnest(d.sources)) s (rule)
	JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) s.rule
WHERE (SELECT mlcache.shows_all('document_sources'))
	OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
		WHERE oid OPERATOR(pg_catalog.=) h.relation::oid);
COMMENT ON VIEW mlcache.document_sources
IS 'shows, for each table of an attached query, how mlcache finds the keys that a changed row affects';
GRANT SELECT ON mlcache.document_sources TO pg_monitor, mlcache_admin;
GRANT SELECT (key, relation, reach, detail, depth, capture, columns, filter, missing_index, rule)
	ON mlcache.document_sources TO PUBLIC;

CREATE FUNCTION mlcache.parameter(number int, type anyelement) RETURNS anyelement
AS 'SELECT $2'
LANGUAGE sql STABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.parameter(int, anyelement)
IS 'internal: stands for a parameter of the key in the view that keeps an attached query';

-- The next two need the caller's search_path, by which statements find their tables.
-- They pin their own for all but one statement, in which every name is qualified.
CREATE FUNCTION mlcache.advise(n int DEFAULT 10)
RETURNS TABLE (query text, calls bigint, total_ms numeric, changes bigint,
	hit_ratio numeric, saved_ms numeric, attach text, obstacle text)
LANGUAGE plpgsql STRICT VOLATILE PARALLEL UNSAFE
AS $$
DECLARE
	path pg_catalog.text := pg_catalog.current_setting('search_path');
	home pg_catalog.regnamespace;
	statement record;
	estimate record;
	estimates pg_catalog.jsonb[];
BEGIN
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
	home := extnamespace FROM pg_extension WHERE extname = 'pg_stat_statements';
	IF home IS NULL THEN
		RAISE EXCEPTION 'mlcache.advise() needs pg_stat_statements'
			USING ERRCODE = 'object_not_in_prerequisite_state',
				  HINT = 'Add it to shared_preload_libraries, restart, and CREATE EXTENSION pg_stat_statements;';
	END IF;
	FOR statement IN EXECUTE format($q$
		SELECT min(query) AS query, sum(calls)::bigint AS calls,
			sum(total_exec_time + total_plan_time)::numeric AS ms
		FROM %s.pg_stat_statements JOIN pg_database d ON d.oid = dbid
		WHERE datname = current_database() AND toplevel AND calls > 1
			AND query ~* '^(\s|\(|--[^\n]*\n|/\*.*\*/)*(select|with)\M.*\mfrom\M'
			AND query !~* '\mmlcache\.'
		GROUP BY queryid ORDER BY ms DESC LIMIT greatest($1, 200) $q$, home) USING n
	LOOP
		PERFORM set_config('search_path', path, true);
		SELECT * INTO estimate FROM mlcache.estimate_query(statement.query, statement.calls);
		PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
		estimates := estimates || (to_jsonb(statement) || to_jsonb(estimate));
	END LOOP;
	RETURN QUERY
	SELECT e.query, e.calls, round(e.ms, 1), e.changes, round(e.hit_ratio, 3),
		round(e.ms * e.hit_ratio, 1), e.attach, e.obstacle
	FROM jsonb_to_recordset(to_jsonb(estimates))
		e (query text, calls bigint, ms numeric, changes bigint, hit_ratio numeric, attach text, obstacle text)
	ORDER BY e.ms * e.hit_ratio DESC NULLS LAST, e.ms DESC LIMIT n;
	PERFORM set_config('search_path', path, true);
END
$$;
COMMENT ON FUNCTION mlcache.advise(int)
IS 'lists the statements in pg_stat_statements that would gain most from a cache, each with the SQL that would cache it';

-- There are taken to be as many entries as the smallest table that a value names has
-- rows.  Of an entry's reads and removals, a read hits if a read came last.
CREATE FUNCTION mlcache.estimate_query(query text, calls bigint,
	OUT changes bigint, OUT hit_ratio numeric, OUT attach text, OUT obstacle text)
LANGUAGE plpgsql STRICT VOLATILE PARALLEL UNSAFE
AS $$
DECLARE
	path pg_catalog.text := pg_catalog.current_setting('search_path');
	all_relations pg_catalog.regclass[];
	all_tags pg_catalog.text[];
	timed boolean;
BEGIN
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);

	-- The grammar takes no parameter in "interval $1" or "extract($1 FROM ...)", but a string.
	query := regexp_replace(query, '(?<![\w$])\$\d+', $x$'0'$x$, 'g');

	PERFORM set_config('search_path', path, true);
	SELECT pg_catalog.array_agg(relation), pg_catalog.array_agg(tags), pg_catalog.bool_or(needs_ttl)
	INTO all_relations, all_tags, timed FROM mlcache.estimate_reads(query);
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);

	WITH tables AS (
		SELECT e.*, s.*
		FROM (SELECT relation, array_agg(tags) AS kinds
			  FROM unnest(all_relations, all_tags) u (relation, tags) GROUP BY relation) e,
			LATERAL (SELECT coalesce(sum(n_tup_ins + n_tup_upd + n_tup_del), 0) AS changed,
						 greatest(sum(greatest(n_live_tup, reltuples::bigint)), 1) AS size
					 FROM pg_stat_all_tables JOIN pg_class c ON c.oid = relid
					 WHERE relkind = 'r' AND relid = ANY (relation::oid || ARRAY(
						 SELECT t.relid::oid FROM pg_partition_tree(relation) t))) s)
	SELECT sum(changed), calls / greatest(1, calls + sum(changed * CASE
			WHEN 'table' = ANY (kinds) THEN entries
			WHEN 'join' = ANY (kinds) THEN greatest(entries / size, 1)
			ELSE 1 END))
	INTO changes, hit_ratio
	FROM tables, (SELECT coalesce(min(size) FILTER (WHERE 'value' = ANY (kinds)), 1) FROM tables) d (entries);

	SELECT concat('SELECT ' || string_agg(format('mlcache.watch(%L)', oid::regclass), ', ' ORDER BY oid) || '; ',
		'/* run it with mlcache.query(', CASE WHEN timed THEN '..., ttl => ...' END, ') */')
	INTO attach FROM pg_class WHERE oid = ANY (all_relations) AND relkind <> 'm';
	PERFORM set_config('search_path', path, true);
EXCEPTION WHEN OTHERS THEN
	-- One statement must not cost the advice on all the others.
	obstacle := SQLERRM;
END
$$;
COMMENT ON FUNCTION mlcache.estimate_query(text, bigint)
IS 'internal: for advise(): the hit ratio that a statement would have under query(), or why it would not be cached';

CREATE FUNCTION mlcache.estimate_reads(query text)
RETURNS TABLE (relation regclass, tags text, needs_ttl boolean)
AS 'MODULE_PATHNAME', 'mlc_sql_estimate_reads'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.estimate_reads(text)
IS 'internal: for advise(): the tables that the text of a statement names, and whether a value or a join picks their rows';
