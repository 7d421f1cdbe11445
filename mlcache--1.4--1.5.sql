/* mlcache--1.4--1.5.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.5'" to load this file. \quit

-- Rules

-- Servers, commits and locks

-- Read sets

-- The result cache
