-- A rule by tag caches no row, so its table may have row security.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
\set VERBOSITY terse
SET client_min_messages = warning;
CREATE ROLE regress_author;
CREATE TABLE post (id int PRIMARY KEY, tenant int);
ALTER TABLE post OWNER TO regress_author;
ALTER TABLE post ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY blind ON post USING (false) WITH CHECK (true);
SELECT count(mlcache.attach('post', tag => 'front'));
SELECT count(mlcache.attach('post', tag => 'tenant:{tenant}'));
SELECT mlcache.attach('post', key => 'post:{id}');
SELECT armed();
\set fill 'SELECT mlcache.set(''a'', ''1'', tags => ''{front}''), mlcache.set(''b'', ''2'', tags => ''{tenant:1}''), mlcache.set(''c'', ''3'', tags => ''{tenant:2}''); SELECT quiesce();'
\set alive 'SELECT quiesce(); SELECT string_agg(key, '' '' ORDER BY key) FROM mlcache.mget(''{a,b,c}'') WHERE value IS NOT NULL;'
:fill
:alive

-- A row counts although neither its writer nor the owner may see it.
SET ROLE regress_author;
INSERT INTO post VALUES (1, 1);
RESET ROLE;
:alive

-- Row security may come later, unless there is a rule by key.
ALTER TABLE post DISABLE ROW LEVEL SECURITY;
ALTER TABLE post ENABLE ROW LEVEL SECURITY;
ALTER TABLE post DISABLE ROW LEVEL SECURITY;
SELECT count(mlcache.attach('post', key => 'post:{id}'));
ALTER TABLE post ENABLE ROW LEVEL SECURITY;
DROP TABLE post;
DROP ROLE regress_author;
\i :end
