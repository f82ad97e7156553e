with weeks as (select distinct date_trunc('week', o_orderdate)::date as monday from orders)
select monday, sum(l_quantity) as quantity
from lineitem join weeks on l_shipdate between monday and monday + 6
group by monday
