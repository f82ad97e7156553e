with totals as (select l_partkey, sum(l_extendedprice) as total from lineitem group by l_partkey)
select * from totals
where total = (select max(total) from totals) or total = (select min(total) from totals)
