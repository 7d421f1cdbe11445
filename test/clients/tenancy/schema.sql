-- Each tenant sees one invoice, whichever way it is chosen.  A session that has chosen nothing
-- belongs to the tenant "public", so a key that is made from such a session finds a value too.
CREATE ROLE north;
CREATE ROLE south;
CREATE ROLE site LOGIN IN ROLE north, south;

CREATE TABLE by_search_path AS SELECT 1 AS id, 'public' AS payer;
CREATE SCHEMA north;
CREATE TABLE north.by_search_path AS SELECT 1 AS id, 'north' AS payer;
CREATE SCHEMA south;
CREATE TABLE south.by_search_path AS SELECT 1 AS id, 'south' AS payer;

CREATE TABLE by_role (id int, owner name, payer text);
INSERT INTO by_role VALUES (1, 'site', 'public'), (1, 'north', 'north'), (1, 'south', 'south');
CREATE POLICY own ON by_role USING (owner = current_user);
ALTER TABLE by_role ENABLE ROW LEVEL SECURITY;

CREATE TABLE by_setting (id int, owner text, payer text);
INSERT INTO by_setting VALUES (1, 'public', 'public'), (1, 'north', 'north'), (1, 'south', 'south');
CREATE POLICY own ON by_setting USING (owner = current_setting('app.tenant'));
ALTER TABLE by_setting ENABLE ROW LEVEL SECURITY;

ALTER ROLE site SET search_path = public;
ALTER ROLE site SET app.tenant = 'public';
GRANT USAGE ON SCHEMA north, south TO PUBLIC;
GRANT ALL ON ALL TABLES IN SCHEMA public, north, south TO PUBLIC;
SELECT mlcache.watch(name)
FROM unnest('{by_search_path, north.by_search_path, south.by_search_path, by_role, by_setting}'::regclass[]) name;
