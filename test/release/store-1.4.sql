-- What a user of 1.4 has stored beside that: a dashboard's role and table, and views of the new statistics.
CREATE ROLE dashboard LOGIN;
ALTER ROLE dashboard SET mlcache.result_max_age = '1h';
CREATE TABLE visit (n int);
GRANT SELECT ON visit, my_results TO PUBLIC;

CREATE VIEW my_payoff AS SELECT * FROM mlcache.result_payoff;
CREATE VIEW my_result_history AS SELECT * FROM mlcache.stat_result_history;
