with preview as (select * from lineitem join orders on l_orderkey = o_orderkey limit 100)
select count(*) as shown from (select distinct * from preview)
